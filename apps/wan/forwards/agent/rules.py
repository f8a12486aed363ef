"""The nftables rules of port forwards. Internet access sends the replies back where the connection came in.

A client inside keeps its address too, unless it is in the target's network: the target would reply to it directly.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final

from apps.wan.formats.lan_spec import PROTOCOLS, PROVIDERS, Forward
from apps.wan.shared.agent.marks import HAIRPIN_MARK
from apps.wan.shared.agent.nft import interface_set, prefix_list, prefix_set
from apps.wan.shared.engine.addresses import of_version
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.datapath.linux.nftables import chain, listed
from nfvportal.datapath.linux.numbers import HAIRPIN_MARKING, HAIRPIN_NAT, PORT_FORWARDING

TABLE: Final = "nfvportal_wan_forwards"
_HAIRPIN: Final = f"meta mark {HAIRPIN_MARK:#x}"


@dataclass(frozen=True, slots=True)
class Surroundings:
    """What the rules depend on.

    Args:
        uplinks: the prefixes of each.
        public: the further public addresses.
        headquarters: the addresses at which this branch reaches its headquarters.
        lans: the prefixes of the gateway's other networks.
        restricted: the interfaces of networks that are not trusted.
    """

    uplinks: Mapping[str, Collection[str]]
    public: Collection[str]
    headquarters: Collection[str]
    lans: Collection[str]
    restricted: Collection[str]

    @property
    def nearby(self) -> list[str]:
        """The prefixes of all uplinks, and the further addresses."""
        return [*(each for networks in self.uplinks.values() for each in networks), *self.public]

    def answers(self, forward: Forward, address: str) -> bool:
        """Whether a forward at this site's providers is on an address."""
        if forward.address or address in self.public:
            return address == forward.address
        return bool(
            containing(address, self.uplinks.get(forward.uplink, ()) if forward.uplink else self.nearby)
        )

    def places(self, forward: Forward) -> list[str]:
        """Return the match of ``answers`` for a packet to one of ``nearby``; none if its uplink has no address."""
        if forward.address:
            return [f"ip daddr {forward.address} "]
        if forward.uplink:
            own = of_version(4, self.uplinks.get(forward.uplink, ()))
            return [f"ip daddr {each} ip daddr != @public " for each in own]
        return ["ip daddr != @public " * bool(self.public)]


def forward_table(forwards: Collection[Forward], around: Surroundings) -> str:
    """Return the table; empty without forwards."""
    if not forwards:
        return ""
    own = [(place, each) for each in forwards if each.via == PROVIDERS for place in around.places(each)]
    relayed = [each for each in forwards if each.via != PROVIDERS]
    shared = {each.target: lan for each in forwards if (lan := containing(each.target, sorted(around.lans)))}
    parts = [
        interface_set("uplinks", around.uplinks),
        interface_set("restricted", around.restricted),
        prefix_set("nearby", 4, around.nearby),
        prefix_set("public", 4, around.public),
        prefix_set("headquarters", 4, around.headquarters),
        chain("mark_own", "", *(place + _marking(each) for place, each in own)),
        chain("mark_relayed", "", *map(_marking, relayed)),
        chain(
            "recognise",
            HAIRPIN_MARKING,
            "iifname @uplinks accept",
            "ip daddr @headquarters goto mark_relayed",
            "ip daddr @nearby fib daddr type local goto mark_own",
        ),
        chain("from_outside", "", *(place + _from_outside(each) for place, each in own)),
        chain("relayed", "", *map(_translation, relayed)),
        chain("own", "", *(place + _translation(each) for place, each in own)),
        chain(
            "translate",
            PORT_FORWARDING,
            "iifname @uplinks ip daddr @nearby fib daddr type local goto from_outside",
            f"{_HAIRPIN} ip daddr @headquarters goto relayed",
            f"{_HAIRPIN} goto own",
        ),
        chain(
            "hairpin",
            HAIRPIN_NAT,
            *(f"{_HAIRPIN} ip saddr {lan} ip daddr {to} masquerade" for to, lan in shared.items()),
        ),
    ]
    return "\n".join([f"table ip {TABLE} {{", *parts, "}\n"])


def _match(forward: Forward) -> str:
    return f"meta l4proto {listed(PROTOCOLS[forward.protocol])} th dport {forward.ports}"


def _marking(forward: Forward) -> str:
    """A forward for certain sources is not for guests."""
    only = "iifname != @restricted " if forward.sources else ""
    return f"{only}{_match(forward)} meta mark set {HAIRPIN_MARK:#x} accept"


def _translation(forward: Forward) -> str:
    port = f":{forward.target_port}" if forward.target_port else ""
    return f'{_match(forward)} dnat to {forward.target}{port} comment "port forward {forward.name[:100]}"'


def _from_outside(forward: Forward) -> str:
    return (f"ip saddr {prefix_list(forward.sources)} " if forward.sources else "") + _translation(forward)

"""What a gateway should do for one site pair. The portal writes these records, and the agent reads them.

Agents of earlier releases read the same JSON, so keys and their meaning never change, and a new field has a default.
"""

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from ipaddress import ip_address
from typing import Annotated, Final, Literal

from apps.wan.bonding.settings import BondingOptions
from apps.wan.internet.engine.policy import (
    HEADQUARTERS,
    LOCAL,
    MAX_MATCHES,
    MAX_TARGETS,
    MODES,
    parse_inbound,
    parse_target,
    parse_targets,
)
from apps.wan.pairs.engine.detector import DetectorConfig
from apps.wan.pairs.engine.map_planner import LinkWeight
from apps.wan.pairs.settings import MonitoringOptions
from apps.wan.qos.engine.traffic_classes import COPIES, SWITCHES, Match, parse_match
from apps.wan.reservations.engine.grants import (
    MAX_PER_PAIR,
    MAX_PRIORITY,
    MAX_QUEUE_MS,
    MAX_RATE_BPS,
    Demand,
    Rates,
)
from apps.wan.reservations.engine.matches import MAX_NUMBER, TrafficMatch, parse_matches
from apps.wan.shared.engine.addresses import EVERYWHERE, of_version, version_of
from apps.wan.uplinks.settings import UplinkOptions
from nfvportal.common.checks import choice_of, flag_of, object_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.common.inputs.records import (
    OMIT,
    Key,
    address,
    choice,
    items,
    number,
    or_empty,
    pattern,
    prefix,
    record,
    whole,
    word,
)
from nfvportal.common.probe_codec import KEY_BYTES, MAX_LINKS

MAX_SUBNETS: Final = 64
MAX_LISTED: Final = 256
MAX_LEARNED: Final = 1000
MAX_ROUTED: Final = 100_000
MAX_RELEASED: Final = 100_000
MAX_CLASSES: Final = 8
MAX_PAIR_NUMBER: Final = 65_535
MAX_DRILL_S: Final = 600
MAX_NAME_SERVERS: Final = 6
MAX_RANK: Final = 4
TUNNEL_NAME: Final = re.compile(r"(?:wg|vx)[0-9]{5}[ab]")
WIREGUARD_KEY: Final = re.compile("[A-Za-z0-9+/]{43}=|")
_PROBE_KEY: Final = pattern(re.compile("[0-9a-fA-F]{2}" * KEY_BYTES), f"{KEY_BYTES} bytes in hexadecimal")
_NAME, _INTERFACE, _RATE = word(64), interface_of, whole(1, MAX_RATE_BPS)
_ANY_ADDRESS, _ANY_PREFIX = or_empty(address(4, 6)), prefix(4, 6)
_QUEUE_MS: Final = number(1, MAX_QUEUE_MS)
_DETECTOR: Final = DetectorConfig()


def _subnet_map(path: str, value: object) -> dict[int, str]:
    mapping = {}
    for key, link in object_of(path, value).items():
        if not re.fullmatch("[1-9][0-9]{0,2}", str(key)):
            raise InvalidInputError(f"{path}.{key}", "must be the index of a virtual subnet")
        mapping[int(key)] = _NAME(f"{path}.{key}", link)
    return mapping


@dataclass(frozen=True, slots=True)
class Tunnel:
    """The tunnel of a link whose provider does not route the sites' prefixes.

    Args:
        underlay: the interface that carries it.
        port: UDP port of the headquarters.
        endpoint: address of the headquarters; empty there. With VXLAN each end has the other's.
        peer_key: public key of the other end; empty until that end has reported it.
        source: our own address, for VXLAN; empty for WireGuard.
        endpoint_name: DNS name of the headquarters, whose address replaces ``endpoint`` once it is resolved.
        router: the provider's router on the underlay, if the inventory has one.
    """

    underlay: Annotated[str, _INTERFACE]
    port: Annotated[int, whole(10_000, 65_535)]
    endpoint: Annotated[str, _ANY_ADDRESS] = ""
    peer_key: Annotated[str, pattern(WIREGUARD_KEY, "a public key of WireGuard, or empty")] = ""
    source: Annotated[str, _ANY_ADDRESS, OMIT] = ""
    endpoint_name: Annotated[str, word(253), OMIT] = ""
    router: Annotated[str, _ANY_ADDRESS, OMIT] = ""


@dataclass(frozen=True, slots=True)
class GatewayLink:
    """One WAN link of this gateway. A change of its tunnel does not restart its probing.

    Args:
        idle_s: the probe interval of a metered link while it is idle; 0 if it is not metered.
        peer6: the peer's address for IPv6 traffic.
        upload_bps: the rate from the branch; 0 if it equals ``rate_bps``.
    """

    name: Annotated[str, _NAME]
    interface: Annotated[str, _INTERFACE]
    local: Annotated[str, address(4)]
    peer: Annotated[str, address(4)]
    rate_bps: Annotated[int, whole(1, 10**13)]
    idle_s: Annotated[float, number(0, 60), OMIT] = 0.0
    tunnel: Annotated[Tunnel | None, record(Tunnel), OMIT] = field(default=None, compare=False)
    peer6: Annotated[str, address(6), OMIT] = ""
    upload_bps: Annotated[int, whole(0, 10**13), OMIT] = 0

    @property
    def has_ethernet(self) -> bool:
        """Whether its interface carries frames; that of WireGuard carries bare packets."""
        return self.tunnel is None or bool(self.tunnel.source)

    @property
    def uplink(self) -> str:
        """The interface to the Internet below its WireGuard tunnel; empty for any other link."""
        return self.tunnel.underlay if self.tunnel and not self.tunnel.source else ""

    def peer_of(self, version: int) -> str:
        """Return the next hop for a version of IP; empty if the link does not carry it."""
        return self.peer6 if version == 6 else self.peer

    def rate_from(self, side: str) -> int:
        """Return the bit/s that one side can send."""
        return (side == "a" and self.upload_bps) or self.rate_bps

    @property
    def rates(self) -> Rates:
        """Its configured bandwidth."""
        return Rates(self.rate_from("a"), self.rate_bps)


@dataclass(frozen=True, slots=True)
class Subnet:
    """A virtual subnet. Hosts in a default one may lack Multipath TCP."""

    index: Annotated[int, whole(1, 255)]
    prefix: Annotated[str, _ANY_PREFIX]
    is_default: Annotated[bool, flag_of, Key("default")] = True


@dataclass(frozen=True, slots=True)
class Probe:
    """How links are probed."""

    port: Annotated[int, whole(1, 65_535)]
    key: Annotated[str, _PROBE_KEY] = field(repr=False)
    interval_ms: Annotated[float, number(1, 1000)] = _DETECTOR.interval_ms
    multiplier: Annotated[int, whole(2, 50)] = _DETECTOR.multiplier


@dataclass(frozen=True, slots=True)
class HoldDown:
    """When a link that has recovered is used again."""

    clean_count: Annotated[int, whole(1, 10_000)] = _DETECTOR.clean_count
    base_s: Annotated[float, number(0, 600)] = _DETECTOR.hold_base_s
    max_s: Annotated[float, number(0, 3600)] = _DETECTOR.hold_max_s


@dataclass(frozen=True, slots=True)
class Drill:
    """A failover test: a link delivers nothing until ``until_s`` on the device's clock, for ``duration_s`` at most."""

    link: Annotated[str, _NAME]
    until_s: Annotated[float, number(0, 2**33)]
    duration_s: Annotated[float, number(1, MAX_DRILL_S)]


@dataclass(frozen=True, slots=True)
class Proxy:
    """The TCP proxy.

    Args:
        addresses: of this gateway: at side ``a`` one in each virtual subnet, at side ``b`` those that it listens on.
        hosts: prefixes of this site whose connections are proxied.
        peer_hosts: those of the other site. The peer may open connections for no others.
        peer: the address that side ``a`` connects to; empty at side ``b``.
        bypass_ports, bypass_prefixes: of servers whose connections are not proxied.
        hosts6, peer_hosts6, bypass_prefixes6: the same for IPv6. The gateways still connect over IPv4.
    """

    addresses: Annotated[tuple[str, ...], items(address(4), 1, MAX_SUBNETS)]
    hosts: Annotated[tuple[str, ...], items(prefix(4), 1, MAX_LISTED)]
    peer_hosts: Annotated[tuple[str, ...], items(prefix(4), 1, MAX_LISTED)]
    peer: Annotated[str, or_empty(address(4))] = ""
    bypass_ports: Annotated[tuple[int, ...], items(whole(1, 65_535), 0, MAX_LISTED)] = ()
    bypass_prefixes: Annotated[tuple[str, ...], items(prefix(4), 0, MAX_LISTED)] = ()
    hosts6: Annotated[tuple[str, ...], items(prefix(6), 0, MAX_LISTED), OMIT] = ()
    peer_hosts6: Annotated[tuple[str, ...], items(prefix(6), 0, MAX_LISTED), OMIT] = ()
    bypass_prefixes6: Annotated[tuple[str, ...], items(prefix(6), 0, MAX_LISTED), OMIT] = ()


@dataclass(frozen=True, slots=True)
class QueuedClass:
    """A traffic class with its own queue on every link.

    Args:
        match: its packets; empty for all that no other class takes.
        share: its guaranteed part of a link's rate.
        avoids: links that it uses only while no other works.
        copies: when its datagrams are also sent over a second link.
        max_rtt_ms, max_loss_ratio: the branch adds a link beyond these to ``avoids``, at both gateways.
    """

    name: Annotated[str, _NAME]
    share: Annotated[float, number(0.01, 1)]
    match: Annotated[tuple[Match, ...], items(parse_match, 0, MAX_LISTED)] = ()
    avoids: Annotated[tuple[str, ...], items(_NAME, 0, MAX_LINKS)] = ()
    copies: Annotated[str, choice(*COPIES)] = "never"
    max_rtt_ms: Annotated[float | None, number(0, 1e7), OMIT] = None
    max_loss_ratio: Annotated[float | None, number(0, 1e7), OMIT] = None

    @property
    def has_thresholds(self) -> bool:
        """Whether the quality of a link can make it a last resort."""
        return self.max_rtt_ms is not None or self.max_loss_ratio is not None


@dataclass(frozen=True, slots=True)
class ClassAccess:
    """A traffic class with its own Internet access mode."""

    mode: Annotated[str, choice(*MODES)]
    match: Annotated[tuple[Match, ...], items(parse_match, 1, MAX_MATCHES)]


@dataclass(frozen=True, slots=True)
class InternetPolicy:
    """How a gateway reaches the Internet. In a site pair, a headquarters has one only to translate for the branch.

    Args:
        mode: for traffic that none of ``classes`` matches.
        targets: IPv4 addresses that are pinged through each provider.
        targets6: those for the providers that have delegated a prefix; see ``ipv6_targets``.
        inbound: only in a spec that an agent of 0.12 has saved; see ``FirewallSpec``.
        adds_default_route: whether ``0.0.0.0/0`` is routed to the headquarters although it is no remote prefix.
        remote_prefixes: for a headquarters, the destinations that it does not translate.
        falls_back: whether traffic for the headquarters breaks out locally while no headquarters is reachable.
        balances: whether local break-out distributes the hosts over the providers.
    """

    mode: Annotated[str, choice(*MODES)]
    classes: Annotated[tuple[ClassAccess, ...], items(record(ClassAccess), 0, len(SWITCHES)), OMIT] = ()
    targets: Annotated[tuple[str, ...], parse_targets, OMIT] = ()
    inbound: Annotated[
        tuple[Match, ...], lambda path, value: parse_inbound(path, value, MAX_MATCHES), OMIT
    ] = ()
    adds_default_route: Annotated[bool, flag_of, OMIT] = False
    remote_prefixes: Annotated[tuple[str, ...], items(prefix(4), 0, MAX_MATCHES), OMIT] = ()
    falls_back: Annotated[bool, flag_of, OMIT] = False
    balances: Annotated[bool, flag_of, OMIT] = False
    targets6: Annotated[tuple[str, ...], items(parse_target, 0, MAX_TARGETS), OMIT] = ()

    def uses(self, mode: str) -> bool:
        """Whether any traffic has this mode."""
        return mode == self.mode or any(each.mode == mode for each in self.classes)

    def mode_of(self, protocol: str, ports: Collection[int], addresses: Collection[str]) -> str:
        """Return the mode of an IPv4 connection, as far as the ports and addresses of its ends tell."""
        values = {protocol: ports, "prefix": [int(ip_address(each)) for each in addresses]}
        for each in self.classes:
            if any(
                one.first <= value <= one.last for one in each.match for value in values.get(one.kind, ())
            ):
                return each.mode
        return self.mode

    def without_headquarters(self) -> "InternetPolicy":
        """Return the policy that applies while no headquarters is reachable."""
        modes = {HEADQUARTERS: LOCAL} if self.falls_back else {}
        classes = tuple(replace(each, mode=modes.get(each.mode, each.mode)) for each in self.classes)
        return replace(self, mode=modes.get(self.mode, self.mode), classes=classes)


@dataclass(frozen=True)
class ReservationSpec:
    """One reservation. Its ``slot`` is unique within the site pair, and numbers its mark, table and queues."""

    number: Annotated[int, whole(1, MAX_NUMBER)]
    revision: Annotated[int, whole(1, MAX_NUMBER)]
    slot: Annotated[int, whole(0, MAX_PER_PAIR - 1)]
    priority: Annotated[int, whole(0, MAX_PRIORITY)]
    links: Annotated[tuple[str, ...], items(_NAME, 0, MAX_LINKS)]
    matches: Annotated[tuple[TrafficMatch, ...], parse_matches]
    up_bps: Annotated[int, _RATE]
    down_bps: Annotated[int, _RATE]
    max_up_bps: Annotated[int, _RATE]
    max_down_bps: Annotated[int, _RATE]
    queue_ms: Annotated[float, _QUEUE_MS]
    requires_encryption: Annotated[bool, flag_of]

    @cached_property
    def demand(self) -> Demand:
        """What it asks of the links."""
        return Demand(self.number, self.priority, self.links, Rates(self.up_bps, self.down_bps))

    @property
    def maximum(self) -> Rates:
        """The rates that it may borrow up to."""
        return Rates(self.max_up_bps, self.max_down_bps)


def in_match_order(reservations: Collection[ReservationSpec]) -> tuple[ReservationSpec, ...]:
    """Return reservations by falling priority, and then the oldest first."""
    return tuple(sorted(reservations, key=lambda each: (-each.priority, each.number)))


_LIMITS: Final = items(number(0, 1e7), 0, MAX_LISTED)
_RESERVATIONS: Final = items(record(ReservationSpec), 0, MAX_PER_PAIR, lambda each: in_match_order([*each]))


@dataclass(frozen=True, kw_only=True)
class PairSpec(BondingOptions, MonitoringOptions, UplinkOptions):
    """What a gateway should do for one site pair.

    Args:
        number: distinguishes its kernel entries from those of other pairs.
        side: ``a`` is the branch, which routes by source prefix; ``b`` the headquarters, which routes by destination.
        listed_prefixes, more_prefixes: what lies behind the peer, for side ``a``. Older agents limit the first list.
        lan_prefixes: networks behind the branch's LAN routers; see ``prefixes_of``.
        home_links: see ``home``.
        advice: index -> the link that the portal chose; it counts while the home link is down.
        epoch: number of the portal's map.
        is_rerouting: ``False`` only observes, for comparisons.
        is_replaying: whether packets that were in flight on a failing link are sent again.
        classes: the traffic classes with their own queues, most urgent first.
        name_servers: what DHCP announces at side ``a``; empty: no DHCP.
        internet: ``None`` if the branch's Internet access is unmanaged, or belongs with another pair.
        has_twin_peer: whether the other site has a standby gateway.
        drained: links that carry traffic only while no other link can.
        released: numbers of former reservations, whose removal the portal awaits.
        rank: its place among the branch's headquarters, from 1; 0 if it is no alternative to another pair.
        is_unreachable: set by the agent, on a pair with a rank whose other site is lost.
        served_prefixes: at the headquarters of a pair with a rank, the branch's remote prefixes.
        lacks_lan: set by the agent there, while no port to those has a carrier.
        rtt_limits_ms, loss_limits: by which the portal steers classes; it gets fast samples when a link crosses one.
    """

    number: Annotated[int, whole(1, MAX_PAIR_NUMBER)]
    name: Annotated[str, _NAME]
    side: Annotated[Literal["a", "b"], choice("a", "b")]
    links: Annotated[tuple[GatewayLink, ...], items(record(GatewayLink), 1, MAX_LINKS)]
    virtual_subnets: Annotated[tuple[Subnet, ...], items(record(Subnet), 1, MAX_SUBNETS)]
    listed_prefixes: Annotated[tuple[str, ...], items(_ANY_PREFIX, 0, MAX_LISTED), Key("remote_prefixes")]
    more_prefixes: Annotated[
        tuple[str, ...], items(_ANY_PREFIX, 0, MAX_ROUTED), Key("more_remote_prefixes"), OMIT
    ] = ()
    lan_prefixes: Annotated[tuple[str, ...], items(_ANY_PREFIX, 0, MAX_LEARNED), OMIT] = ()
    home_links: Annotated[Mapping[int, str] | None, _subnet_map, Key("home"), OMIT] = None
    advice: Annotated[Mapping[int, str], _subnet_map, Key("map")]
    epoch: Annotated[int, whole(0, 2**31)]
    probe: Annotated[Probe, record(Probe)]
    hold_down: Annotated[HoldDown, record(HoldDown)] = HoldDown()
    is_rerouting: Annotated[bool, flag_of, Key("reroute")] = True
    is_replaying: Annotated[bool, flag_of, Key("replay"), OMIT] = True
    proxy: Annotated[Proxy | None, record(Proxy), OMIT] = None
    classes: Annotated[tuple[QueuedClass, ...], items(record(QueuedClass), 0, MAX_CLASSES), OMIT] = ()
    name_servers: Annotated[tuple[str, ...], items(address(4, 6), 0, MAX_NAME_SERVERS), OMIT] = ()
    drill: Annotated[Drill | None, record(Drill), OMIT] = None
    internet: Annotated[InternetPolicy | None, record(InternetPolicy), OMIT] = None
    has_twin_peer: Annotated[bool, flag_of, Key("twin_peer"), OMIT] = False
    drained: Annotated[frozenset[str], items(_NAME, 0, MAX_LINKS, frozenset), OMIT] = frozenset()
    reservations: Annotated[tuple[ReservationSpec, ...], _RESERVATIONS, OMIT] = ()
    released: Annotated[tuple[int, ...], items(whole(1, MAX_NUMBER), 0, MAX_RELEASED), OMIT] = ()
    rank: Annotated[int, whole(0, MAX_RANK), OMIT] = 0
    is_unreachable: Annotated[bool, flag_of, OMIT] = False
    served_prefixes: Annotated[tuple[str, ...], items(prefix(4, 6), 0, MAX_LISTED), OMIT] = ()
    lacks_lan: Annotated[bool, flag_of, OMIT] = False
    rtt_limits_ms: Annotated[tuple[float, ...], _LIMITS, OMIT] = ()
    loss_limits: Annotated[tuple[float, ...], _LIMITS, OMIT] = ()

    def check(self) -> None:
        """Check what the fields say about each other."""
        names = sorted({link.name for link in self.links})
        if len(names) != len(self.links):
            raise InvalidInputError("links", "must have different names")
        for at, subnet in enumerate(self.virtual_subnets):
            if any(other.index == subnet.index for other in self.virtual_subnets[:at]):
                raise InvalidInputError(f"virtual_subnets[{at}].index", "must differ from the other subnets")
        for key, mapping in (("map", self.advice), ("home", self.home)):
            for index, link in mapping.items():
                if index not in self.subnets:
                    raise InvalidInputError(f"{key}.{index}", "must be the index of a virtual subnet")
                choice_of(f"{key}.{index}", link, names)
        named = {
            "drained": self.drained,
            "drill.link": [self.drill.link] if self.drill else [],
            "reservations": [link for each in self.reservations for link in each.links],
        }
        for key, links in named.items():
            for link in links:
                choice_of(key, link, names)
        slots, numbers = (
            {each.slot for each in self.reservations},
            {each.number for each in self.reservations},
        )
        if not len(slots) == len(numbers) == len(self.reservations):
            raise InvalidInputError("reservations", "must have different numbers and slots")
        if self.proxy and self.side == "a":
            address(4)("proxy.peer", self.proxy.peer)

    @cached_property
    def subnets(self) -> Mapping[int, str]:
        """Index -> prefix of each virtual subnet."""
        return {each.index: each.prefix for each in self.virtual_subnets}

    @cached_property
    def single_path(self) -> frozenset[int]:
        """The indexes of the subnets whose hosts may lack Multipath TCP."""
        return frozenset(each.index for each in self.virtual_subnets if each.is_default)

    @cached_property
    def remote_prefixes(self) -> tuple[str, ...]:
        """Everything that side ``a`` routes to its peer."""
        default = (EVERYWHERE[4],) if self.internet and self.internet.adds_default_route else ()
        return self.listed_prefixes + self.more_prefixes + default

    @property
    def branch_prefixes(self) -> tuple[str, ...]:
        """All networks of the branch."""
        return (*self.subnets.values(), *self.lan_prefixes)

    @property
    def home(self) -> Mapping[int, str]:
        """Index -> the link that a subnet uses while all links work."""
        return self.advice if self.home_links is None else self.home_links

    @cached_property
    def detector(self) -> DetectorConfig:
        """The settings of failure detection."""
        return DetectorConfig(
            interval_ms=self.probe.interval_ms,
            multiplier=self.probe.multiplier,
            clean_count=self.hold_down.clean_count,
            hold_base_s=self.hold_down.base_s,
            hold_max_s=max(self.hold_down.base_s, self.hold_down.max_s),
        )

    @property
    def probe_port(self) -> int:
        """The UDP port of probes, and the TCP port of the proxy."""
        return self.probe.port

    @property
    def probe_key(self) -> bytes:
        """The key that authenticates probes."""
        return bytes.fromhex(self.probe.key)

    @property
    def weights(self) -> tuple[LinkWeight, ...]:
        """The links, weighted by their rate."""
        return tuple(LinkWeight(link.name, link.rate_bps) for link in self.links)

    def default_subnet(self, version: int) -> int | None:
        """Return the index of the subnet whose link also carries the LAN prefixes of an IP version."""
        alike = {index for index, each in self.subnets.items() if version_of(each) == version}
        return min(alike & self.single_path or alike, default=None)

    def carriers(self, version: int) -> list[int]:
        """Return a subnet of an IP version for each link that is home to one, the default first.

        Traffic of other subnets uses a link by taking the route of such a subnet, and so fails over with it.
        """
        default = self.default_subnet(version)
        alike = [index for index, each in self.subnets.items() if version_of(each) == version]
        by_link: dict[str, int] = {}
        for index in sorted(alike, key=lambda index: (index != default, index)):
            by_link.setdefault(self.home.get(index, ""), index)
        return list(by_link.values())

    def prefixes_of(self, index: int) -> tuple[str, ...]:
        """Return a virtual subnet's prefix and, for the default subnet of an IP version, the LAN prefixes."""
        own = self.subnets[index]
        if self.lan_prefixes and index == self.default_subnet(version_of(own)):
            return (own, *of_version(version_of(own), self.lan_prefixes))
        return (own,)

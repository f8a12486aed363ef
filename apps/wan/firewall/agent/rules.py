"""The nftables rules of the firewall.

A connection that the TCP proxy takes passes the input and output hooks instead of the forward hook.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from apps.wan.firewall.agent.perimeter import Perimeter
from apps.wan.formats.gateway_spec import GatewaySettings
from apps.wan.formats.ipsec_spec import negotiation_matches
from apps.wan.formats.lan_ipv6 import openings
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.qos.engine.traffic_classes import Match
from apps.wan.shared.agent.nft import (
    exported,
    interface_set,
    matches_of,
    prefix_set,
    rejection,
    service_match,
)
from apps.wan.shared.engine.addresses import version_of
from nfvportal.datapath.linux.nftables import FAMILIES, chain, named_set
from nfvportal.datapath.linux.numbers import (
    FIREWALL_FORWARD,
    FIREWALL_INPUT,
    FIREWALL_OUTPUT,
    GUARD_FIREWALL_FORWARD,
    GUARD_FIREWALL_INPUT,
    PROXY_MARK,
)

TABLE: Final = "nfvportal_wan_firewall"
_UNSOLICITED: Final = "unsolicited traffic from a provider"
_LINK_PROTOCOLS: Final = {
    4: ("udp sport 67 udp dport 68", "meta l4proto { 2, 112 }"),  # DHCP; IGMP and VRRP
    6: ("udp dport 546", "icmpv6 type { 130-136, 143 }", "meta l4proto 112"),  # DHCP; MLD and ND; VRRP
}
_PING: Final = {4: "icmp type echo-request", 6: "icmpv6 type echo-request"}


def firewall_tables(
    pairs: Collection[PairSpec], settings: GatewaySettings, perimeter: Perimeter, table: str = TABLE
) -> str:
    """Return the tables; empty if there is nothing to filter."""
    if not (perimeter.uplinks or settings.firewall.separates_branches):
        return ""
    return "".join(
        "\n".join(
            [
                f"table {family} {table} {{",
                *_Table(pairs, settings, perimeter, version, is_guard=table != TABLE).parts(),
                "}\n",
            ]
        )
        for version, family in FAMILIES.items()
    )


class _Table:
    """The table of one IP version. The guard's comes later, so that the other can log what it drops."""

    def __init__(
        self,
        pairs: Collection[PairSpec],
        settings: GatewaySettings,
        perimeter: Perimeter,
        version: int,
        *,
        is_guard: bool,
    ) -> None:
        self._is_guard = is_guard
        self._pairs, self._settings, self._perimeter = pairs, settings, perimeter
        self._version, self._ip = version, FAMILIES[version]
        policies = [pair.internet for pair in pairs if pair.side == "a" and pair.internet]
        self._closes_ports = settings.firewall.closes_ports or bool(policies)
        self._inbound: Sequence[Match] = [
            *settings.firewall.inbound,
            *(match for policy in policies for match in policy.inbound),
        ]

    def parts(self) -> Iterator[str]:
        """Yield its sets and chains."""
        yield from self._sets()
        yield chain("to_gateway", "", *self._to_gateway())
        yield chain("to_resolver", "", *self._to_resolver())
        yield chain("from_provider", "", *self._from_provider())
        yield chain("to_rejected", "", *self._to_rejected())
        yield chain("to_branch", "", *self._to_branch())
        transit = "goto transit"
        yield chain(
            "transit",
            "",
            "iifname @uplinks goto from_provider",
            f"oifname @uplinks {self._ip} daddr @rejected goto to_rejected",
            f"{self._ip} daddr @branches goto to_branch" * self._settings.firewall.separates_branches,
        )
        yield chain("forward", GUARD_FIREWALL_FORWARD if self._is_guard else FIREWALL_FORWARD, transit)
        yield chain(
            "input",
            GUARD_FIREWALL_INPUT if self._is_guard else FIREWALL_INPUT,
            f"meta mark {PROXY_MARK:#x} fib daddr type != local {transit}",
            "iifname @closed goto to_gateway",
            f"iifname @uplinks {self._ip} daddr @networks goto to_resolver",
        )
        if self._settings.firewall.separates_branches:
            yield chain("output", FIREWALL_OUTPUT, f"meta l4proto tcp fib saddr type != local {transit}")

    def _sets(self) -> Iterator[str]:
        perimeter, version = self._perimeter, self._version
        served = [pair for pair in self._pairs if pair.side == "b"]
        tunnels = [link.tunnel for pair in self._pairs for link in pair.links if link.tunnel]
        listening = [str(tunnel.port) for tunnel in tunnels if tunnel.source or not tunnel.endpoint]
        listening += map(str, self._settings.open_ports)
        networks = [prefix for network in self._settings.lan.networks for prefix in network.prefixes]
        yield interface_set("uplinks", perimeter.uplinks)
        yield interface_set("closed", perimeter.tunnel_uplinks if self._closes_ports else ())
        yield interface_set(
            "tunnels", [link.interface for pair in served for link in pair.links if link.tunnel]
        )
        yield named_set("tunnel_ports", "inet_service", listening)
        yield prefix_set("branches", version, [prefix for pair in served for prefix in pair.branch_prefixes])
        yield prefix_set("networks", version, networks)
        delegated = (each.delegated_prefix for each in self._settings.lan.networks if each.delegated)
        yield prefix_set("delegated", version, delegated)
        yield prefix_set("lans", version, perimeter.lans)
        yield prefix_set("behind", version, perimeter.behind)
        yield prefix_set("nearby", version, perimeter.nearby)
        yield prefix_set("rejected", version, self._settings.firewall.rejected_prefixes)

    def _drop(self, reason: str) -> str:
        log = f"{exported(reason)} " if self._settings.log_server and not self._is_guard else ""
        return f'{log}drop comment "{reason}"'

    def _exceptions(self, field: str) -> list[str]:
        """Return the matches of the inbound exceptions on one field of a packet."""
        return [match for match in matches_of(self._inbound, self._version) if f" {field} " in match]

    def _to_gateway(self) -> Iterator[str]:
        yield "meta l4proto != tcp ct state { established, related } accept"
        # TCP is filtered by its SYN alone, so that sessions survive which are older than connection tracking.
        yield "tcp flags & (syn | ack) != syn accept"
        accepted = (
            *_LINK_PROTOCOLS[self._version],
            *[_PING[self._version]] * self._settings.internet_answers_ping,
            "udp dport @tunnel_ports",
            *(
                f"{self._ip} daddr {address} tcp dport {port}"
                for address, port in sorted(self._perimeter.portal)
                if version_of(address) == self._version
            ),
            *negotiation_matches(self._settings.ipsec_peers, self._version),
            *self._exceptions("dport"),
            *self._exceptions("saddr"),
            "ct status dnat",
        )
        yield from (f"{match} accept" for match in accepted)
        yield self._drop(_UNSOLICITED)

    def _to_resolver(self) -> Iterator[str]:
        """The resolver answers on the networks' addresses, whichever interface a query comes by."""
        yield from (f"{match} accept" for match in (*self._exceptions("saddr"), f"{self._ip} saddr @behind"))
        yield f"meta l4proto {{ tcp, udp }} th dport 53 {self._drop(_UNSOLICITED)}"

    def _from_provider(self) -> Iterator[str]:
        """Being established admits nothing, so that a connection ends with the exception or tunnel that it had."""
        ip = self._ip
        accepted = (
            "ct direction reply",
            "ct state related",
            "ct status expected",
            f"ct status dnat {ip} daddr != @delegated",
            *self._exceptions("saddr"),
            f"{ip} saddr @behind {ip} saddr != @branches {ip} saddr != @lans {ip} daddr != @lans",
        )
        yield from (f"{match} accept" for match in accepted)
        for address, service in openings(self._settings.lan) if self._version == 6 else ():
            yield f'ip6 daddr {address} {service_match(service)} accept comment "an open IPv6 port of this host"'
        yield self._drop(_UNSOLICITED)

    def _to_rejected(self) -> Iterator[str]:
        """Replies pass only if their connection was admitted from a provider: others have come through a tunnel."""
        yield from (f"{self._ip} daddr @{known} accept" for known in ("nearby", "behind"))
        yield from (
            f"ct direction reply {match} accept" for match in ("ct status dnat", *self._exceptions("daddr"))
        )
        yield rejection(self._version, "this destination is not reached through a provider")

    def _to_branch(self) -> Iterator[str]:
        yield from ("ct state related accept", "ct status dnat accept")
        for match in ("iifname @tunnels", f"{self._ip} saddr @branches"):
            yield f"{match} {self._drop('branch-to-branch routing is off')}"

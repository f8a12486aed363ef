"""The rules of zones that lead each host's DNS to its view; see ``formats/dns_views.py``."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from apps.wan.formats.dns_views import filters_of, views_of
from apps.wan.formats.lan_spec import LanSpec, Network
from apps.wan.lan.engine.name_access import Access
from apps.wan.shared.agent.nft import prefix_set
from apps.wan.shared.engine.addresses import of_version, version_of
from nfvportal.datapath.linux.nftables import FAMILIES, chain, listed
from nfvportal.datapath.linux.numbers import RESOLVER_LOG, RESOLVER_LOG_GROUP, RESOLVER_REDIRECTION

TO_PORT: Final = "meta l4proto { tcp, udp } th dport"
DOT_PORT: Final = 853
# The response code in a DNS header, behind that of UDP.
_IS_NXDOMAIN: Final = "@th,92,4 3"
LOGGED_PER_S: Final = 100


class DnsRules:
    """Those of one IP version.

    Args:
        own_servers: the prefixes in which a filtered host may still ask other name servers.
        sent_by: returns the alternative matches for the packets from a network.
    """

    def __init__(
        self,
        lan: LanSpec,
        version: int,
        own_servers: Sequence[str],
        sent_by: Callable[[Network], Sequence[str]],
    ) -> None:
        self._lan, self._version, self._ip = lan, version, FAMILIES[version]
        self._own_servers, self._sent_by = own_servers, sent_by
        self._networks = lan.networks if lan.has_resolver else ()
        self._filtered = [each for each in self._networks if filters_of(lan, each)]
        self._views_of = {each: views_of(lan, each) for each in self._networks}
        self._views = list(
            {
                each.port: each for own in self._views_of.values() for each in own.values() if each.port
            }.values()
        )

    def parts(self, *, is_guard: bool) -> Iterator[str]:
        """Yield the sets and chains. The guard only denies."""
        if self._filtered:
            yield prefix_set("own_servers", self._version, self._own_servers)
        if is_guard or not self._views:
            return
        addresses = of_version(
            self._version,
            (each.partition("/")[0] for network in self._networks for each in network.addresses),
        )
        yield prefix_set("resolver", self._version, [*addresses, "fe80::/10"])
        yield chain(
            "to_view",
            "",
            *(rule for network in self._networks for rule in self._by_host(network, self._redirection)),
        )
        elsewhere = f"{TO_PORT} 53 {self._ip} daddr != @own_servers fib daddr type != local goto to_view"
        yield chain(
            "redirection",
            RESOLVER_REDIRECTION,
            f"{TO_PORT} 53 {self._ip} daddr @resolver goto to_view",
            *(f"{match} {elsewhere}" for each in self._filtered for match in self._sent_by(each)),
        )
        if self._lan.counts_usage and (ports := [str(each.port) for each in self._views if each.filters]):
            limit = f"limit rate {LOGGED_PER_S}/second burst {2 * LOGGED_PER_S} packets"
            rule = f'udp sport {listed(ports)} {_IS_NXDOMAIN} oifname != "lo" {limit} log group {RESOLVER_LOG_GROUP}'
            yield chain("blocked_names", RESOLVER_LOG, rule)

    def in_transit(self) -> Iterator[str]:
        """Yield the rules that keep filtered hosts from other resolvers."""
        elsewhere = f"{TO_PORT} {{ 53, {DOT_PORT} }} {self._ip} daddr != @own_servers"
        return (
            f"{match} {elsewhere} goto resolver" for each in self._filtered for match in self._sent_by(each)
        )

    def to_views(self) -> Iterator[str]:
        """Yield the input rules for the views' ports. The chain ``queries`` judges what was redirected."""
        if ports := [str(each.port) for each in self._views]:
            yield f"{TO_PORT} {listed(ports)} ct status dnat goto queries"
            yield f"{TO_PORT} {listed(ports)} drop"

    def to_resolver(self) -> Iterator[str]:
        """Yield the rules that refuse port 53 to the hosts that may not ask the resolver itself."""
        for network in self._networks:
            yield from self._by_host(
                network, lambda port, access: "goto resolver" if port else "" if access else "goto names"
            )

    @staticmethod
    def _redirection(port: int, _: Access) -> str:
        return f"meta l4proto {{ tcp, udp }} redirect to :{port}" if port else ""

    def _by_host(self, network: Network, action: Callable[[int, Access], str]) -> Iterator[str]:
        actions = {
            prefix: action(view.port, view.access)
            for prefix, view in self._views_of[network].items()
            if not prefix or version_of(prefix) == self._version
        }
        for prefix, each in actions.items() if any(actions.values()) else ():
            source = f"{self._ip} saddr {prefix} " if prefix else ""
            yield from (f"{match} {source}{each or 'return'}" for match in self._sent_by(network))

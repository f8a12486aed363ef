"""The name servers that a gateway's resolver and its views ask, as settings of dnsmasq."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Final, NamedTuple

from apps.wan.formats.lan_spec import LanSpec
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.internet.engine.policy import HEADQUARTERS, OFF, PRIVATE
from apps.wan.shared.agent.part import GatewayState, ProviderDns
from apps.wan.shared.engine.addresses import of_version, version_of
from apps.wan.shared.engine.site_prefixes import containing, is_default_route
from apps.wan.zones.engine.rules import TRUSTED
from nfvportal.datapath.linux.commands import CommandError, find_program, require_program, run_program

# Where the views reach the resolver.
RESOLVER_ADDRESS: Final = "127.53.0.1"


class Upstream(NamedTuple):
    """How the resolver reaches other name servers.

    Args:
        mode: of Internet access; empty if it is unmanaged.
        remote: the prefixes of other sites.
        name_sets: see ``GatewayState``.
    """

    mode: str = ""
    provider: ProviderDns | None = None
    remote: Collection[str] = ()
    name_sets: Mapping[str, Sequence[str]] = MappingProxyType({})


class NameServer(NamedTuple):
    """A configured name server, with the source address or interface that selects its path.

    Args:
        domain: what it is asked for; empty for everything.
    """

    address: str
    domain: str
    source: str = ""
    interface: str = ""

    @property
    def line(self) -> str:
        """Its setting for dnsmasq."""
        scope = f"/{self.domain}/" if self.domain else ""
        return f"server={scope}{self.address}@{self.source or self.interface}".removesuffix("@")


def name_servers(lan: LanSpec, upstream: Upstream) -> list[NameServer]:
    """Return those of the forwarded domains, and the general ones."""
    forwarded = (item.partition("=")[::2] for item in lan.dns.forwarded)
    listed = (*forwarded, *(("", server) for server in lan.dns.servers)) if lan.networks else ()
    return [NameServer(server, domain, *path_to(server, lan, upstream)) for domain, server in listed]


def path_to(server: str, lan: LanSpec, upstream: Upstream) -> tuple[str, str]:
    """Return the source address and the interface for a server. Routes to other sites depend on a LAN address."""
    is_public = not containing(server, PRIVATE)
    if containing(server, upstream.remote) or (is_public and upstream.mode == HEADQUARTERS):
        networks = sorted(lan.networks, key=lambda network: network.zone != TRUSTED)
        own = of_version(version_of(server), (each for network in networks for each in network.addresses))
        return own[0].partition("/")[0] if own else "", ""
    is_local = any(containing(server, network.prefixes) for network in lan.networks)
    if is_public and not is_local and upstream.provider and version_of(server) == 4:
        return "", upstream.provider.interface
    return "", ""


def upstream_of(state: GatewayState) -> Upstream:
    """Return how the resolver reaches other name servers now."""
    pairs = state.specs_of(state.described) if state.settings.lan.networks else ()
    remote = {each for pair in pairs for each in _other_site(pair) if not is_default_route(each)}
    return Upstream(state.internet_mode, state.provider_dns, remote, state.name_sets)


def _other_site(pair: PairSpec) -> tuple[str, ...]:
    return pair.remote_prefixes if pair.side == "a" else pair.branch_prefixes


def asks_inside(lan: LanSpec, upstream: Upstream) -> bool:
    """Whether a general name server is the company's own."""
    return any(containing(server, (*PRIVATE, *upstream.remote)) for server in lan.dns.servers)


def general_lines(lan: LanSpec, upstream: Upstream) -> Iterator[str]:
    """Yield the settings that name the servers of all domains that are not forwarded."""
    yield from (each.line for each in name_servers(lan, upstream) if not each.domain)
    if lan.dns.servers or upstream.mode:
        yield "no-resolv"
    if not lan.dns.servers and upstream.provider and upstream.mode != OFF:
        yield from (f"server={server}@{upstream.provider.interface}" for server in upstream.provider.servers)


def accepted_settings(text: str) -> tuple[str, list[str]]:
    """Return a configuration without the lines that dnsmasq rejects, and each of those with the reason."""
    lines, rejected = text.splitlines(keepends=True), []
    while lines:
        require_program("dnsmasq")
        try:  # its messages are translated
            run_program(
                "env", "LC_ALL=C", find_program("dnsmasq"), "--test", "--conf-file=-", text="".join(lines)
            )
            break
        except CommandError as error:
            if not (found := re.search(r"dnsmasq: (.+) at line (\d+) of ", error.reason)):
                raise
            line = re.sub(r"^dhcp-option=tag:\w+,(\d+),", r"DHCP option \1=", lines.pop(int(found[2]) - 1))
            rejected.append(f"{line.strip()} ({found[1]})")
    return "".join(lines), rejected

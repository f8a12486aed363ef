"""The configuration of dnsmasq for LAN networks. Source: dnsmasq(8)."""

import re
import secrets
from collections.abc import Collection, Iterator, Mapping, Sequence
from ipaddress import ip_interface
from types import MappingProxyType
from typing import Final, NamedTuple

from apps.wan.agent.shared.part import ProviderDns
from apps.wan.engine.addresses import of_version, version_of
from apps.wan.engine.dhcp_options import (
    BOOT_FILE,
    DNS_SERVER,
    ROUTER,
    ROUTES,
    TEXT,
    TFTP_SERVER,
    dnsmasq_text,
    dnsmasq_value,
    option_values,
    with_default_route,
)
from apps.wan.engine.internet_policy import HEADQUARTERS, OFF, PRIVATE
from apps.wan.engine.site_prefixes import containing
from apps.wan.engine.zones import TRUSTED
from apps.wan.formats.lan_spec import MAX_HOSTS, LanSpec, Network

# In dhcp-host, these are a lease time or a keyword. Such a name still resolves, by its host-record.
_NO_HOST_NAME: Final = re.compile("[0-9]+[smhdw]?|ignore|infinite")
# Browsers load their proxy settings from a host of this name.
_NO_WPAD: Final = ("dhcp-name-match=set:wpad,wpad", "dhcp-ignore-names=tag:wpad")
# Answers from the cache reach no set, and a new agent does not know their addresses. This line restarts dnsmasq.
_EMPTY_CACHE: Final = f"# {secrets.token_hex(8)}"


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


def name_servers(lan: LanSpec, upstream: Upstream) -> list[NameServer]:
    """Return those of the forwarded domains, and the general ones."""
    forwarded = (item.partition("=")[::2] for item in lan.dns.forwarded)
    listed = (*forwarded, *(("", server) for server in lan.dns.servers)) if lan.networks else ()
    return [NameServer(server, domain, *_path_to(server, lan, upstream)) for domain, server in listed]


def dns_lines(lan: LanSpec, upstream: Upstream) -> Iterator[str]:
    """Yield the settings of the resolver."""
    dns = lan.dns
    if not lan.has_resolver:
        yield "port=0"
        return
    yield from ("except-interface=lo", "no-hosts", "domain-needed", "cache-size=4096")
    for network in lan.networks:
        # By address too, so that other sites can query it through the tunnels.
        yield from (f"interface={network.device}", f"listen-address={_ip(network.address)}")
    if upstream.name_sets:
        yield _EMPTY_CACHE
        yield from (f"nftset=/{name}/{','.join(sets)}" for name, sets in upstream.name_sets.items())
    servers = name_servers(lan, upstream)
    if all(each.domain != dns.domain for each in servers):
        yield f"local=/{dns.domain}/"
    for each in servers:
        scope = f"/{each.domain}/" if each.domain else ""
        yield f"server={scope}{each.address}@{each.source or each.interface}".removesuffix("@")
    yield from (
        f"host-record={each.name}.{dns.domain},{each.address}" for each in lan.reservations if each.name
    )
    if not any(containing(server, (*PRIVATE, *upstream.remote)) for server in dns.servers):
        yield "bogus-priv"  # no server on the Internet knows the names of private addresses
    if dns.servers or upstream.mode:
        yield "no-resolv"
    if not dns.servers and upstream.provider and upstream.mode != OFF:
        yield from (f"server={server}@{upstream.provider.interface}" for server in upstream.provider.servers)


def _path_to(server: str, lan: LanSpec, upstream: Upstream) -> tuple[str, str]:
    """Return the source address and the interface for a server. Routes to other sites depend on a LAN address."""
    is_public = not containing(server, PRIVATE)
    if containing(server, upstream.remote) or (is_public and upstream.mode == HEADQUARTERS):
        networks = sorted(lan.networks, key=lambda network: network.zone != TRUSTED)
        own = of_version(version_of(server), (each for network in networks for each in network.addresses))
        return _ip(own[0]) if own else "", ""
    is_local = any(containing(server, network.prefixes) for network in lan.networks)
    if is_public and not is_local and upstream.provider and version_of(server) == 4:
        return "", upstream.provider.interface
    return "", ""


def dhcp_lines(lan: LanSpec, advertised: str) -> Iterator[str]:
    """Yield the ranges, options and reservations.

    Args:
        advertised: interval and lifetime of router advertisements.
    """
    if any(network.dhcp for network in lan.networks):
        yield from (f"dhcp-lease-max={MAX_HOSTS}", f"domain={lan.dns.domain}", "dhcp-fqdn", *_NO_WPAD)
    for at, network in enumerate(lan.networks):
        yield from _network_lines(f"network{at}", network, lan, advertised)
    for each in lan.reservations:
        name = "" if _NO_HOST_NAME.fullmatch(each.name) else each.name
        yield f"dhcp-host={each.mac},{each.address},{name}".removesuffix(",")


def reservations_in(text: str) -> set[tuple[str, str]]:
    """Return MAC and IP address of each reservation in a configuration."""
    return set(re.findall(r"^dhcp-host=([^,]+),([0-9.]+)", text, re.MULTILINE))


def router_lifetimes_in(text: str) -> dict[str, int]:
    """Return the seconds that a configuration advertises, by interface."""
    return {name: int(each) for name, each in re.findall(r"^ra-param=(.+),\d+,(\d+)$", text, re.MULTILINE)}


def _network_lines(tag: str, network: Network, lan: LanSpec, advertised: str) -> Iterator[str]:
    if (dhcp := network.dhcp) is None:
        return
    own, dns = ip_interface(network.address), lan.dns
    yield f"interface={network.device}"
    yield f"dhcp-range=set:{tag},{dhcp.first},{dhcp.last},{own.netmask},{dhcp.lease_minutes}m"
    if network.zone != TRUSTED:  # so that a guest cannot take the name of a trusted host
        yield f"domain={network.name}.{dns.domain},{own.network}"
    servers = [_ip(each) for each in network.addresses] if dns.has_resolver else dns.servers
    defaults = {ROUTER: str(own.ip), DNS_SERVER: ",".join(of_version(4, servers))}
    yield from _option_lines(tag, defaults | option_values(dhcp.options))
    if network.address6:
        yield f"dhcp-range=set:{tag},{ip_interface(network.address6).network[0]},ra-only,64,1h"
        yield ",".join(
            [f"dhcp-option=tag:{tag},option6:dns-server", *(f"[{each}]" for each in of_version(6, servers))]
        )
        yield f"ra-param={network.device},{advertised}"


def _option_lines(tag: str, options: Mapping[int, str]) -> Iterator[str]:
    for code, value in options.items():
        text = with_default_route(value, options[ROUTER].split(",")[0]) if code == ROUTES else value
        yield f"dhcp-option=tag:{tag},{code},{dnsmasq_value(text)}".removesuffix(",")
    # Boot firmware reads the header's fields file and siaddr, and not these two options.
    file, server = (options.get(code, "").removeprefix(TEXT) for code in (BOOT_FILE, TFTP_SERVER))
    if file:
        yield f"dhcp-boot=tag:{tag},{dnsmasq_text(file)}" + (
            f",,{server}" if re.fullmatch(r"[\w.-]+", server) else ""
        )


def _ip(address: str) -> str:
    return address.partition("/")[0]

"""The configuration of dnsmasq for LAN networks. Source: dnsmasq(8)."""

import re
import secrets
from collections.abc import Iterator, Mapping
from ipaddress import ip_interface
from typing import Final

from apps.wan.formats.dns_views import answers_over_ipv6
from apps.wan.formats.lan_ipv6 import reserved_in
from apps.wan.formats.lan_spec import MAX_HOSTS, LanSpec, Network
from apps.wan.lan.engine.dhcp_options import (
    BOOT_FILE,
    DNS_SERVER,
    NTP_SERVER,
    ROUTER,
    ROUTES,
    TEXT,
    TFTP_SERVER,
    dnsmasq_text,
    dnsmasq_value,
    option_values,
    with_default_route,
)
from apps.wan.shared.agent.name_servers import (
    RESOLVER_ADDRESS,
    Upstream,
    asks_inside,
    general_lines,
    name_servers,
)
from apps.wan.shared.engine.addresses import of_version
from apps.wan.zones.engine.rules import TRUSTED

# In dhcp-host, these are a lease time or a keyword. Such a name still resolves, by its host-record.
_NO_HOST_NAME: Final = re.compile("[0-9]+[smhdw]?|ignore|infinite")
# The shortest there is, so that a host soon follows a new prefix.
_RESERVED_LEASE: Final = "2m"
# Browsers load their proxy settings from a host of this name.
_NO_WPAD: Final = ("dhcp-name-match=set:wpad,wpad", "dhcp-ignore-names=tag:wpad")
# Answers from the cache reach no set, and a new agent does not know their addresses. This line restarts dnsmasq.
_EMPTY_CACHE: Final = f"# {secrets.token_hex(8)}"


def dns_lines(lan: LanSpec, upstream: Upstream) -> Iterator[str]:
    """Yield the settings of the resolver."""
    dns = lan.dns
    if not lan.has_resolver:
        yield "port=0"
        return
    yield from (
        "except-interface=lo",
        "no-hosts",
        "domain-needed",
        "cache-size=4096",
        f"listen-address={RESOLVER_ADDRESS}",
    )
    for network in lan.networks:
        # By address too, so that other sites can query it through the tunnels.
        yield from (f"interface={network.device}", f"listen-address={_ip(network.address)}")
    if upstream.name_sets:
        yield _EMPTY_CACHE
        yield from (f"nftset=/{name}/{','.join(sets)}" for name, sets in upstream.name_sets.items())
    servers = name_servers(lan, upstream)
    if all(each.domain != dns.domain for each in servers):
        yield f"local=/{dns.domain}/"
    yield from (each.line for each in servers if each.domain)
    yield from (
        f"host-record={each.name}.{dns.domain},{each.address}" for each in lan.reservations if each.name
    )
    for host, addresses in (each for network in lan.networks for each in reserved_in(lan, network)):
        yield from (f"host-record={host.name}.{dns.domain},{each}" for each in addresses if host.name)
    if not asks_inside(lan, upstream):
        yield "bogus-priv"  # no server on the Internet knows the names of private addresses
    yield from general_lines(lan, upstream)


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
    fixed = [_ip(network.address)]
    if network.address6 and answers_over_ipv6(lan, network):
        fixed.append(_ip(network.address6))
    servers = fixed if dns.has_resolver else dns.servers
    defaults = {ROUTER: str(own.ip), DNS_SERVER: ",".join(of_version(4, servers))}
    if lan.serves_time:
        defaults[NTP_SERVER] = str(own.ip)
    yield from _option_lines(tag, defaults | option_values(dhcp.options))
    reserved = list(reserved_in(lan, network))
    for host, addresses in reserved:
        yield ",".join([f"dhcp-host={host.mac}", *(f"[{each}]" for each in addresses), _RESERVED_LEASE])
    if prefixes := of_version(6, network.prefixes):
        mode = "static,slaac" if reserved else "ra-only"
        yield from (f"dhcp-range=set:{tag},{_ip(each)},{mode},64,1h" for each in prefixes)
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

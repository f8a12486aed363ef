"""The configuration of dnsmasq for LAN networks. Source: dnsmasq(8)."""

import re
from collections.abc import Collection, Iterator
from ipaddress import ip_interface
from typing import Final, NamedTuple

from apps.wan.agent.shared.part import ProviderDns
from apps.wan.engine.addresses import of_version, version_of
from apps.wan.engine.internet_policy import HEADQUARTERS, OFF, PRIVATE
from apps.wan.engine.lan_values import option_code
from apps.wan.engine.site_prefixes import containing
from apps.wan.engine.zones import TRUSTED
from apps.wan.formats.lan_spec import MAX_HOSTS, LanSpec, Network

_UNQUOTED: Final = re.compile("[A-Za-z0-9._:/,-]+")
# Browsers load their proxy settings from a host of this name.
_NO_WPAD: Final = ("dhcp-name-match=set:wpad,wpad", "dhcp-ignore-names=tag:wpad")


class Upstream(NamedTuple):
    """How the resolver reaches other name servers.

    Args:
        mode: of Internet access; empty if it is unmanaged.
        remote: the prefixes of other sites.
    """

    mode: str = ""
    provider: ProviderDns | None = None
    remote: Collection[str] = ()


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
    forwarded = [item.partition("=")[::2] for item in dns.forwarded]
    if all(domain != dns.domain for domain, _ in forwarded):
        yield f"local=/{dns.domain}/"
    for domain, server in forwarded:
        yield f"server=/{domain}/{_reached(server, lan, upstream)}"
    yield from (
        f"host-record={each.name}.{dns.domain},{each.address}" for each in lan.reservations if each.name
    )
    if not any(containing(server, (*PRIVATE, *upstream.remote)) for server in dns.servers):
        yield "bogus-priv"  # no server on the Internet knows the names of private addresses
    if dns.servers or upstream.mode:
        yield "no-resolv"
    if dns.servers:
        yield from (f"server={_reached(server, lan, upstream)}" for server in dns.servers)
    elif upstream.provider and upstream.mode != OFF:
        yield from (f"server={server}@{upstream.provider.interface}" for server in upstream.provider.servers)


def _reached(server: str, lan: LanSpec, upstream: Upstream) -> str:
    """Return a server with the source that selects its path. Routes to other sites depend on a LAN address."""
    is_public = not containing(server, PRIVATE)
    if containing(server, upstream.remote) or (is_public and upstream.mode == HEADQUARTERS):
        networks = sorted(lan.networks, key=lambda network: network.zone != TRUSTED)
        own = of_version(version_of(server), (each for network in networks for each in network.addresses))
        return f"{server}@{_ip(own[0])}" if own else server
    is_local = any(containing(server, network.prefixes) for network in lan.networks)
    if is_public and not is_local and upstream.provider and version_of(server) == 4:
        return f"{server}@{upstream.provider.interface}"
    return server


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
        yield ",".join(filter(None, (f"dhcp-host={each.mac}", each.address, each.name)))


def _network_lines(tag: str, network: Network, lan: LanSpec, advertised: str) -> Iterator[str]:
    if (dhcp := network.dhcp) is None:
        return
    own, dns = ip_interface(network.address), lan.dns
    yield f"interface={network.device}"
    yield f"dhcp-range=set:{tag},{dhcp.first},{dhcp.last},{own.netmask},{dhcp.lease_minutes}m"
    if network.zone != TRUSTED:  # so that a guest cannot take the name of a trusted host
        yield f"domain={network.name}.{dns.domain},{own.network}"
    servers = [_ip(each) for each in network.addresses] if dns.has_resolver else dns.servers
    options = {3: str(own.ip), 6: ",".join(of_version(4, servers))}
    options |= {option_code(key): value for key, _, value in (each.partition("=") for each in dhcp.options)}
    for code, value in options.items():
        text = value if not value or _UNQUOTED.fullmatch(value) else f'"{value}"'
        yield f"dhcp-option=tag:{tag},{code},{text}".removesuffix(",")
    if network.address6:
        yield f"dhcp-range=set:{tag},{ip_interface(network.address6).network[0]},ra-only,64,1h"
        yield ",".join(
            [f"dhcp-option=tag:{tag},option6:dns-server", *(f"[{each}]" for each in of_version(6, servers))]
        )
        yield f"ra-param={network.device},{advertised}"


def _ip(address: str) -> str:
    return address.partition("/")[0]

"""The IPv6 prefixes that a site has from its providers, and its hosts' addresses in them: their states and panels."""

from collections.abc import Iterator
from typing import Final, NamedTuple

from django.utils.text import capfirst

from apps.wan.formats.lan_ipv6 import global_prefixes, subnet_of
from apps.wan.internet.engine.policy import LOCAL
from apps.wan.internet.portal.models import wan_settings_of
from apps.wan.internet.portal.specs import gateway_access
from apps.wan.lan.engine.values import host_address
from apps.wan.lan.portal.models import DhcpReservation, LanNetwork
from apps.wan.lan.portal.selectors import LanStatus, Status
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.shared.portal.gateway_panels import GatewayPanels, status_row
from apps.wan.uplinks.engine.provider_health import DOWN, UNKNOWN
from nfvportal.plugins import Cell, SitePanel

# What the checks say of an uplink that has a prefix and a router, unless they pass.
_BY_HEALTH: Final = {
    DOWN: Status("down", "failed", "IPv6 health checks get no reply. Check the modem and the provider."),
    UNKNOWN: Status(
        "unknown",
        "unverified",
        "No reply yet. Check the line, or set an IPv6 health check target that replies.",
    ),
    "": Status(
        "unknown", "not checked", "No network uses it, or the health check targets have no IPv6 address."
    ),
}

_UNVERIFIED: Final = Status(
    "unknown", "unverified", "No uplink with this subnet passes the IPv6 health checks."
)


class PrefixState(NamedTuple):
    """An uplink or a network."""

    name: str
    status: Status
    prefix: str


def uplink_states(lan: LanStatus) -> Iterator[PrefixState]:
    """Yield the uplinks that ask for a prefix."""
    for name, each in lan.report.services.get("delegations", {}).items():
        prefix, status = each.get("prefix", ""), lan.status_of(each, "working")
        if status.state == "up" and not prefix:
            status = Status("idle", "no prefix", "The provider has delegated none.")
        elif status.state == "up":
            status = _BY_HEALTH.get(each.get("health", ""), status)
        yield PrefixState(name, status, prefix)


def subnet_states(lan: LanStatus) -> Iterator[PrefixState]:
    """Yield the networks that take one."""
    rows = [each for each in lan.networks if each.ipv6_subnet is not None]
    is_local = (
        bool(rows) and gateway_access(wan_settings_of(lan.gateway), lan.gateway.pairs_a.all()).mode == LOCAL
    )
    for row in rows:
        reported = lan.report.services.get("ipv6_subnets", {}).get(row.name)
        status, prefix = lan.status_of(reported, "assigned"), (reported or {}).get("prefix", "")
        if not is_local:
            status = Status(
                "idle", "inactive", "It needs local break-out; see Internet access on the tab WAN."
            )
        elif reported and reported["problem"] and not lan.unconfirmed:
            status = Status("degraded", "no IPv6", f"{capfirst(reported['problem'])}.")
        elif status.state == "up" and not row.has_dhcp:
            status = Status("degraded", "not advertised", "Without DHCP, hosts do not learn the prefix.")
        elif status.state == "up" and not _is_verified(lan, row):
            status = _UNVERIFIED
        yield PrefixState(row.name, status, prefix)


def _is_verified(lan: LanStatus, network: LanNetwork) -> bool:
    working = (each for each in uplink_states(lan) if each.status.state == "up")
    return any(subnet_of(each.prefix, network.ipv6_subnet) for each in working)


def prefixes_panel(own: GatewayPanels) -> SitePanel | None:
    """Return the prefixes of networks and uplinks, if a network takes one."""
    if not (subnets := list(subnet_states(own.status))):
        return None
    states = [("Network", each) for each in subnets] + [
        ("Uplink", each) for each in uplink_states(own.status)
    ]
    return SitePanel(
        "IPv6 from providers",
        ("Of", "State", "Prefix", "Details"),
        [status_row(Cell(f"{kind} {each.name}"), each.status, each.prefix) for kind, each in states],
    )


def open_ports_panel(own: GatewayPanels) -> SitePanel | None:
    """Return the hosts with open IPv6 ports, if the site has IPv6 or any such host."""
    lan, hosts = own.status, list(own.gateway.dhcp_reservations.exclude(ipv6_open_ports=""))
    if not (hosts or any(each.address6 or each.ipv6_subnet is not None for each in lan.networks)):
        return None
    rows = []
    for host in hosts:
        addresses = public_addresses(lan, host)
        status = lan.unconfirmed or (
            Status("down", "failed", lan.error) if lan.error else Status("up", "installed")
        )
        if not addresses:
            status = Status(
                "idle", "inactive", "Its network has no global IPv6 prefix on a working line, or no DHCP."
            )
        link = own.link(str(host), f"reservations/{host.pk}/")
        rows.append(status_row(link, status, host.ipv6_open_ports, ", ".join(addresses)))
    return SitePanel(
        "Open IPv6 ports",
        ("Host", "State", "Ports", "Addresses", "Details"),
        rows,
        "None. Open them in a host's DHCP reservation.",
        actions=own.actions(("Add reservation", "reservations/add/")),
    )


def public_addresses(lan: LanStatus, host: DhcpReservation) -> list[str]:
    """Return the addresses at which the Internet reaches a host's open ports, one for each working provider."""
    networks = (each for each in lan.networks if each.has_dhcp and containing(host.address, each.prefixes))
    return [
        host_address(each, host.ipv6_suffix)
        for network in networks
        for each in _global_prefixes(lan, network)
    ]


def _global_prefixes(lan: LanStatus, network: LanNetwork) -> list[str]:
    found = global_prefixes(network.prefixes)
    is_assigned = any(
        each.name == network.name and (each.status.state == "up" or each.status == _UNVERIFIED)
        for each in subnet_states(lan)
    )
    if is_assigned:
        failed = set(lan.gateway.uplinks.filter(report__state=DOWN).values_list("interface__name", flat=True))
        reported = lan.report.services.get("delegations", {}).items()
        delegated = (
            each["prefix"]
            for name, each in reported
            if each.get("prefix")
            and not each["problem"]
            and each.get("health") != DOWN
            and name not in failed
        )
        found += filter(None, (subnet_of(each, network.ipv6_subnet) for each in delegated))
    return found

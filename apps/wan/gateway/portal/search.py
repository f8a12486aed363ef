"""Finds hosts and the objects of sites' LANs."""

from ipaddress import ip_interface

from django.db.models import BooleanField, F, Q
from django.db.models.expressions import RawSQL
from django.db.models.functions import Length

from apps.wan.lan.portal.host_selectors import hosts_matching, hosts_of
from apps.wan.lan.portal.models import DhcpReservation, LanNetwork, PortForward
from apps.wan.pairs.portal.models import TunnelEnd
from apps.wan.pairs.portal.selectors import links_of_user
from apps.wan.shared.portal.host_addresses import pair_url
from nfvportal.common.inputs.notations import canonical_address, is_address, with_prefix_length
from nfvportal.plugins import SearchHit
from nfvportal.portal.accounts.access import AnyUser, within_sites


def search_hosts(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find hosts by name, IP address or MAC address; the closest name first, and then the most recently seen."""
    rows = (
        hosts_matching(hosts_of(user), text)
        .order_by(Length("name"), "-seen_at")
        .prefetch_related("gateway__site")
    )
    return [
        SearchHit(
            str(host),
            host.get_absolute_url(),
            ", ".join(filter(None, (f"At {host.gateway.site}", *host.main_addresses[:4], host.mac))),
        )
        for host in rows[:limit]
    ]


def search_networks(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find LAN networks by name, by a part of their address, or by an address or prefix within them."""
    rows = within_sites(LanNetwork.objects.select_related("gateway__site"), user, "gateway__site")
    text = canonical_address(with_prefix_length(text))
    if is_address(text) and "%" not in text:
        overlaps = "(address::inet && %s::inet OR nullif(address6, '')::inet && %s::inet)"
        rows = rows.filter(RawSQL(overlaps, [str(ip_interface(text))] * 2, BooleanField()))  # noqa: S611  # a constant
    else:
        rows = rows.filter(Q(name__icontains=text) | Q(address__contains=text) | Q(address6__icontains=text))
    return [
        SearchHit(
            f"{row.name} at {row.gateway.site}",
            f"/sites/{row.gateway.site_id}/lan/",
            ", ".join(row.prefixes),
        )
        for row in rows[:limit]
    ]


def search_public_addresses(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find branches by the address from which their headquarters sees a tunnel."""
    text = canonical_address(text)
    pattern = (
        Q(endpoint__startswith=f"[{text}]" if ":" in text else f"{text}:")
        if is_address(text)
        else Q(endpoint__startswith=text)
    )
    ends = TunnelEnd.objects.filter(
        pattern, wan_link__in=links_of_user(user), device=F("wan_link__pair__gateway_b")
    )
    branch, headquarters = "wan_link__pair__gateway_a__site", "wan_link__pair__gateway_b__site"
    rows = ends.values_list(
        "endpoint", "wan_link__link__name", "wan_link__pair__name", f"{branch}__name", branch, headquarters
    )
    return [
        SearchHit(
            endpoint.rpartition(":")[0].strip("[]"), pair_url(user, pair, (a, b)), f"Site {site}, link {link}"
        )
        for endpoint, link, pair, site, a, b in rows[:limit]
    ]


def search_reservations(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find DHCP reservations by name, IP address or MAC address."""
    text = canonical_address(text)
    rows = DhcpReservation.objects.filter(Q(name__icontains=text) | Q(mac__icontains=text) | Q(address=text))
    return [
        SearchHit(
            str(row),
            f"/sites/{row.gateway.site_id}/lan/#dhcp-reservations",
            f"At {row.gateway.site}, {row.address}, {row.mac}",
        )
        for row in within_sites(rows.select_related("gateway__site"), user, "gateway__site")[:limit]
    ]


def search_forwards(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find port forwards by name or target."""
    rows = PortForward.objects.filter(Q(name__icontains=text) | Q(target=canonical_address(text)))
    return [
        SearchHit(
            row.name,
            f"/sites/{row.gateway.site_id}/security/#port-forwards",
            f"At {row.gateway.site}, ports {row.ports} to {row.target}",
        )
        for row in within_sites(rows.select_related("gateway__site"), user, "gateway__site")[:limit]
    ]

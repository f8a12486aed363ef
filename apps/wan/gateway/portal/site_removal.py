"""What the removal of a site deletes of the WAN, and what other sites lose."""

from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import Final

from django.db.models import Prefetch, Q
from django.utils.text import capfirst

from apps.wan.dynamic_dns.portal.models import DynamicDns
from apps.wan.gateway.portal.specs import described_pairs
from apps.wan.ipsec.portal.models import IpsecPeer
from apps.wan.ipsec.portal.services import peer_delete
from apps.wan.lan.portal.models import DhcpReservation, LanNetwork, PortForward, PublicAddress, ZonePolicy
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.services import pairs_delete
from apps.wan.remote.portal.models import RemoteAccess
from apps.wan.reservations.portal.models import Reservation
from apps.wan.routing.portal.models import BgpNeighbour, GatewayRouting, StaticRoute
from apps.wan.routing.portal.services import routing_delete
from apps.wan.standby.portal.models import Standby
from apps.wan.uplinks.portal.models import Uplink
from apps.wan.zones.engine.rules import rules_of
from nfvportal.plugins import Consequence, Deletion, RemovalStep
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.inventory.services import Actor

NAMES_SHOWN: Final = 10


def removal_steps(site: Site) -> Iterator[RemovalStep]:
    """Yield the steps; see ``nfvportal.plugins.site_removal``."""
    here = list(site.devices.values_list("pk", flat=True))
    at_site = Q(gateway_a__in=here) | Q(gateway_b__in=here)
    gateways = Device.objects.only("name", "site")
    ends = (Prefetch(name, gateways) for name in ("gateway_a", "gateway_b"))
    pairs = list(
        SitePair.objects.filter(at_site).only("name", "gateway_a", "gateway_b").prefetch_related(*ends)
    )
    delete_all = partial(_pairs_delete, at_site)  # a headquarters may have a thousand
    for at, pair in enumerate(pairs):
        yield Deletion("Site pairs, with their settings and history", pair.name, None if at else delete_all)
    for reservation in Reservation.objects.filter(pair__in=pairs, released_at=None):
        yield Deletion("Bandwidth reservations", reservation.name)
    for neighbour in BgpNeighbour.objects.filter(gateway__site=site).select_related("gateway"):
        name = f"{neighbour.address} of {neighbour.gateway}"
        yield Deletion("BGP neighbours", name, partial(routing_delete, row=neighbour))
    for peer in IpsecPeer.objects.filter(gateway__site=site).select_related("gateway"):
        yield Deletion("IPsec peers", peer.name, partial(peer_delete, peer=peer))
    for routing in GatewayRouting.objects.filter(gateway__site=site).select_related("gateway"):
        yield Deletion("Routing settings", routing.gateway.name, partial(routing_delete, row=routing))
    for model in (LanNetwork, DhcpReservation, PortForward, PublicAddress, StaticRoute):
        for row in model.objects.filter(gateway__site=site):
            yield Deletion(str(capfirst(model._meta.verbose_name_plural)), str(row))
    for uplink in Uplink.objects.filter(gateway__site=site).select_related("gateway", "interface"):
        yield Deletion("Uplinks, with their history", str(uplink))
    for access in RemoteAccess.objects.filter(gateway__site=site).select_related("gateway"):
        yield Deletion("Remote access, with its VPN devices", access.gateway.name)
    for name in DynamicDns.objects.filter(gateway__site=site).values_list("name", flat=True):
        yield Deletion("Dynamic DNS", name)
    for standby in Standby.objects.filter(gateway__site=site).select_related("gateway"):
        yield Deletion("Standby settings", standby.gateway.name)
    yield from _orphaned_rules(site)
    yield from _consequences(
        site, pairs, SitePair.objects.exclude(at_site).values_list("gateway_a", "gateway_b")
    )


def _pairs_delete(at_site: Q, *, actor: Actor) -> None:
    pairs_delete(pairs=list(described_pairs().filter(at_site)), actor=actor, remembers_links=False)


def _orphaned_rules(site: Site) -> Iterator[Consequence]:
    for policy in ZonePolicy.objects.filter(rules__icontains=f"site:{site.name}"):
        for rule in rules_of(policy.rules):
            if site.name in rule.names("site"):
                scope = "all sites" if rule.action == "deny" else "no site"
                yield Consequence(f"This rule of zone policy {policy} will apply to {scope}: {rule}")


def _consequences(
    site: Site, pairs: Sequence[SitePair], remaining: Iterable[tuple[int, int]]
) -> Iterator[Consequence]:
    paired = {gateway for ends in remaining for gateway in ends}
    branches = {pair.gateway_a for pair in pairs if pair.gateway_a.site_id != site.pk}
    hubs = {pair.gateway_b for pair in pairs if pair.gateway_b.site_id != site.pk}
    if stranded := _names(gateway for gateway in branches if gateway.pk not in paired):
        yield Consequence(
            f"{site.name} is the only headquarters of {stranded}. Uplinks, networks and local break-out stay "
            "there. Internet access through this site stops, unless it has local fallback. A gateway that reaches "
            "the portal only through this site goes offline."
        )
    if others := _names(gateway for gateway in branches if gateway.pk in paired):
        yield Consequence(
            f"{site.name} is a headquarters of {others}. Other site pairs remain there, but not the routes, "
            "DHCP and Internet access of the pair with this site."
        )
    if hubs:
        yield Consequence(f"The tunnels and routes to this site are removed from {_names(hubs)}.")
    if idle := _names(gateway for gateway in hubs if gateway.pk not in paired):
        yield Consequence(f"No site pair remains on {idle}, where uplinks, networks and rules stay.")


def _names(gateways: Iterable[Device]) -> str:
    names = sorted(gateway.name for gateway in gateways)
    more = f" and {len(names) - NAMES_SHOWN:,} more gateways" if len(names) > NAMES_SHOWN else ""
    return ", ".join(names[:NAMES_SHOWN]) + more

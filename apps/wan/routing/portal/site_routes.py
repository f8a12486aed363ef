"""Decides which learned prefixes are routed, and updates only the gateways whose routes change."""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from ipaddress import ip_interface
from typing import Final, NamedTuple

from django.db import connection, transaction
from django.db.models import Q

from apps.wan.firewall.portal.services import other_branches_mark
from apps.wan.formats.pair_spec import MAX_LEARNED
from apps.wan.lan.portal.models import LanSettings, ZonePolicy
from apps.wan.pairs.portal.models import SitePair, VirtualSubnet
from apps.wan.routing.engine.route_policy import Announcement, review
from apps.wan.routing.portal.models import BgpNeighbour, GatewayRouting, StaticRoute
from apps.wan.shared.engine.site_prefixes import containing, summarise
from apps.wan.standby.portal.services import with_standbys_mark
from apps.wan.zones.engine.rules import names_in
from nfvportal.portal.inventory.desired_states import device_announce
from nfvportal.portal.inventory.models import Device, Interface

_LOCK: Final = 0x6E667672  # "nfvr"
_Source = BgpNeighbour | StaticRoute


class _Pair(NamedTuple):
    branch: int
    headquarters: int
    remote_prefixes: list[str]
    subnets: list[str]


def routing_lock() -> None:
    """Serialise routing changes until the transaction ends, so that two sites cannot gain the same prefix."""
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_advisory_xact_lock(%s)", [_LOCK])


def site_routes_refresh(gateway_ids: Collection[int] | None = None) -> None:
    """Recompute the routes of the networks that some gateways belong to; by default, of all.

    Complexity: one query if no gateway uses these features, otherwise linear in the prefixes of those networks.
    """
    hubs = GatewayRouting.objects.exclude(connects_branches=False, branch_summary=[])
    routes = StaticRoute.objects.exclude(is_offered=False, accepted=[], rejected={})
    users = hubs.values_list("gateway").union(
        BgpNeighbour.objects.values_list("gateway"), routes.order_by().values_list("gateway")
    )
    if not (in_use := {pk for (pk,) in users}):
        return
    pending = in_use if gateway_ids is None else set(gateway_ids)
    with transaction.atomic():
        routing_lock()
        while pending:
            members = _connected(pending.pop())
            pending -= members
            pairs = _pairs_of(members)
            neighbours: list[_Source] = [
                *routes.filter(gateway__in=members),
                *BgpNeighbour.objects.filter(gateway__in=members).order_by("pk"),
            ]
            changed = _prefixes_review(neighbours, pairs) if neighbours else set()
            for settings in hubs.filter(gateway__in=members):
                if _summary_update(settings, neighbours, pairs):
                    changed.add(settings.gateway_id)
            if changed:
                with_peers_mark(changed)
                policy_users_mark(changed)


def with_peers_mark(gateway_ids: Collection[int]) -> None:
    """Recompute the specs of gateways, and of those at the other end of their site pairs."""
    with_standbys_mark(_with_peers(gateway_ids))


def policy_users_mark(gateway_ids: Collection[int]) -> None:
    """Recompute the specs of the gateways whose zone rules name the site of one of these gateways."""
    policies = list(ZonePolicy.objects.filter(rules__icontains="site:"))
    gateways = Device.objects.order_by().filter(pk__in=gateway_ids if policies else ())
    sites = set(gateways.values_list("site__name", flat=True))
    named = [each for each in policies if names_in(each.rules, "site") & sites]
    if named:
        with_standbys_mark(
            list(LanSettings.objects.filter(zone_policy__in=named).values_list("gateway", flat=True))
        )


def _with_peers(gateway_ids: Collection[int]) -> set[int]:
    pairs = SitePair.objects.order_by().filter(Q(gateway_a__in=gateway_ids) | Q(gateway_b__in=gateway_ids))
    return set(gateway_ids).union(*pairs.values_list("gateway_a", "gateway_b"))


def _connected(gateway_id: int) -> set[int]:
    """Return the gateways that site pairs connect to one, directly or through others."""
    members = {gateway_id}
    while (grown := _with_peers(members)) != members:
        members = grown
    return members


def _pairs_of(members: Collection[int]) -> list[_Pair]:
    rows = SitePair.objects.order_by("pk").filter(gateway_a__in=members)
    pairs = {
        pk: _Pair(branch, headquarters, remote, [])
        for pk, branch, headquarters, remote in rows.values_list(
            "pk", "gateway_a", "gateway_b", "remote_prefixes"
        )
    }
    for pk, prefix in (
        VirtualSubnet.objects.order_by("pk")
        .filter(pair__in=pairs)
        .exclude(origin=VirtualSubnet.PROXY)
        .values_list("pair", "prefix")
    ):
        pairs[pk].subnets.append(prefix)
    return list(pairs.values())


def _prefixes_review(neighbours: Sequence[_Source], pairs: Collection[_Pair]) -> set[int]:
    """Store what is accepted from each neighbour; return the gateways for which that changed."""
    subnets: dict[int, list[str]] = {}
    for pair in pairs:
        subnets.setdefault(pair.branch, []).extend(pair.subnets)
    hubs = {pair.headquarters for pair in pairs}
    networks = _connected_networks(hubs | {row.gateway_id for row in neighbours})
    configured = {prefix for pair in pairs for prefix in pair.remote_prefixes}.union(
        *(networks[pk] for pk in hubs)
    )
    announcements = [
        Announcement(row.gateway_id, row.received, held=set(row.accepted), allowed=row.received, reserved=())
        if isinstance(row, StaticRoute)
        else Announcement(
            row.gateway_id,
            row.received,
            held=set(row.accepted),
            allowed=row.allowed_prefixes,
            reserved=[
                network for network in networks[row.gateway_id] if not containing(row.address, [network])
            ],
        )
        for row in neighbours
    ]
    changed = set()
    for row, reasons in zip(
        neighbours, review(announcements, subnets, sorted(configured), MAX_LEARNED), strict=True
    ):
        rejected = {prefix: reason for prefix, reason in reasons.items() if reason}
        accepted = [prefix for prefix in row.received if prefix not in rejected]
        if accepted != row.accepted:
            changed.add(row.gateway_id)
            moved = set(accepted) ^ set(row.accepted)
            own = (pair for pair in pairs if pair.branch == row.gateway_id)
            other_branches_mark([(pair.headquarters, prefix) for pair in own for prefix in moved])
        if (accepted, rejected) != (row.accepted, row.rejected):
            row.accepted, row.rejected = accepted, rejected
            row.save(update_fields=["accepted", "rejected"])
            device_announce(row.gateway_id)
    return changed


def _connected_networks(gateway_ids: Collection[int]) -> Mapping[int, list[str]]:
    networks: defaultdict[int, list[str]] = defaultdict(list)
    interfaces = Interface.objects.order_by("pk").filter(device__in=gateway_ids)
    for pk, addresses in interfaces.values_list("device", "addresses"):
        networks[pk] += [str(ip_interface(address).network) for address in addresses]
    return networks


def _summary_update(
    settings: GatewayRouting, neighbours: Collection[_Source], pairs: Collection[_Pair]
) -> bool:
    """Store the summary of a headquarters' branches; return whether it changed."""
    own = [pair for pair in pairs if pair.headquarters == settings.gateway_id and settings.connects_branches]
    branches = {pair.branch for pair in own}
    learned = (prefix for row in neighbours if row.gateway_id in branches for prefix in row.accepted)
    summary = summarise([*(prefix for pair in own for prefix in pair.subnets), *learned])
    if summary == settings.branch_summary:
        return False
    settings.branch_summary = summary
    settings.save(update_fields=["branch_summary"])
    return True

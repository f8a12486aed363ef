"""Keeps the firewalls of gateways complete when site pairs change or go."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from typing import Final

from django.db.models import Q

from apps.wan.internet.engine.policy import MODES, PRIVATE
from apps.wan.internet.portal.specs import is_internet_link
from apps.wan.lan.portal.models import KeptFirewall
from apps.wan.pairs.portal.models import SitePair
from apps.wan.shared.engine.site_prefixes import containing, is_default_route
from apps.wan.standby.portal.services import with_standbys_mark
from nfvportal.portal.inventory.models import Interface, Link

MAX_FORMER_NETWORKS: Final = 10_000


def uplinks_keep(interfaces: Iterable[Interface]) -> None:
    """Remember interfaces that cease to be uplinks or to carry tunnels: they may still lead to a provider."""
    names: defaultdict[int, set[str]] = defaultdict(set)
    for each in interfaces:
        names[each.device_id].add(each.name)
    for gateway_id, known in KeptFirewall.objects.filter(gateway__in=names).values_list("gateway", "uplinks"):
        names[gateway_id].update(known)
    rows = [KeptFirewall(gateway_id=pk, uplinks=sorted(names[pk])) for pk in sorted(names)]
    KeptFirewall.objects.bulk_create(
        rows, update_conflicts=True, unique_fields=["gateway"], update_fields=["uplinks"]
    )


def tunnel_ends(links: Iterable[Link]) -> list[Interface]:
    """Return both ends of the Internet links among some."""
    return [end for link in filter(is_internet_link, links) for end in (link.a, link.b)]


def former_networks_keep(lost: Iterable[tuple[int, str]]) -> None:
    """Remember networks that branches have lost, each with its headquarters: its default route would now take them."""
    prefixes: defaultdict[int, list[str]] = defaultdict(list)
    for hub, prefix in sorted(lost):
        prefixes[hub].append(prefix)
    for hub, added in prefixes.items():
        row, _ = KeptFirewall.objects.select_for_update().get_or_create(gateway_id=hub)
        row.former_networks = list(dict.fromkeys([*row.former_networks, *added]))[-MAX_FORMER_NETWORKS:]
        row.save(update_fields=["former_networks"])


def firewalls_keep(pairs: Sequence[SitePair]) -> None:
    """Leave with the gateways what their firewalls have from site pairs that are about to be deleted."""
    uplinks_keep(tunnel_ends(row.link for pair in pairs for row in pair.links.all()))
    pairs_of: defaultdict[int, list[SitePair]] = defaultdict(list)
    for pair in pairs:
        pairs_of[pair.gateway_a_id].append(pair)
    rows = list(KeptFirewall.objects.filter(gateway__in=pairs_of))
    for row in rows:
        own = pairs_of[row.gateway_id]
        row.subnets = sorted({subnet.prefix for pair in own for subnet in pair.subnets.all()})
        row.rejected_prefixes = sorted(
            {each for pair in own for each in pair.remote_prefixes if not is_default_route(each)}
        )
    KeptFirewall.objects.bulk_update(rows, ["subnets", "rejected_prefixes"])


def other_branches_mark(changes: Collection[tuple[int, str]]) -> None:
    """Recompute the specs that list other branches' networks; see ``FirewallSpecs``.

    Args:
        changes: headquarters and prefix, for each network that one of its branches has gained or lost.
    """
    hubs = {hub for hub, _ in changes}
    with_public = {hub for hub, prefix in changes if not containing(prefix, PRIVATE)}
    lists_private = Q(links__link__tunnel_port__isnull=False, links__link__is_trusted=False)
    lists_private &= ~Q(settings__internet_access__in=MODES)
    pairs = SitePair.objects.order_by().filter(
        Q(gateway_b__in=with_public) | lists_private, gateway_b__in=hubs
    )
    separated = pairs.exclude(gateway_b__routing__connects_branches=True)
    if branches := set(separated.values_list("gateway_a", flat=True)):
        with_standbys_mark(branches)

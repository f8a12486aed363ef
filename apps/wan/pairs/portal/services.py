"""Site pairs with their links and virtual subnets: checked, saved and deleted as one."""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final, NamedTuple

from django.db import IntegrityError, connection
from django.db.models import Model, Prefetch, Q, QuerySet

from apps.wan.direct.portal.services import shortcuts_end
from apps.wan.firewall.portal.services import (
    firewalls_keep,
    former_networks_keep,
    other_branches_mark,
    tunnel_ends,
    uplinks_keep,
)
from apps.wan.formats.pair_spec import MAX_PAIR_NUMBER, MAX_RANK
from apps.wan.forwards.portal.services import forwards_check
from apps.wan.gateway.portal.specs import (
    described_pairs,
    link_counts,
    probe_interval_ms,
)
from apps.wan.internet.portal.models import GATEWAY_SETTINGS
from apps.wan.internet.portal.services import backhaul_end, branch_settings_save, settings_fields
from apps.wan.internet.portal.specs import is_internet_link
from apps.wan.pairs.portal.announcements import announce_pairs, announce_removed
from apps.wan.pairs.portal.checks import avoids_check, capacity_check, link_ports_check, links_check
from apps.wan.pairs.portal.drafts import Draft, PairChange, Subnet, gateways_of
from apps.wan.pairs.portal.former_links import histories_resume, links_remember
from apps.wan.pairs.portal.maps import maps_follow
from apps.wan.pairs.portal.models import SitePair, VirtualSubnet, WanLink
from apps.wan.pairs.portal.probe_keys import new_probe_key
from apps.wan.pairs.portal.subnets import automatic_add, subnets_check, subnets_of
from apps.wan.pairs.settings import DIRECT_PROBE_INTERVAL_MS, INTERNET_PROBE_INTERVAL_MS
from apps.wan.routing.portal.site_routes import policy_users_mark, site_routes_refresh
from apps.wan.standby.portal.models import standbys_among
from apps.wan.standby.portal.services import with_standbys_mark
from apps.wan.uplinks.portal.services import tunnels_place
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.services import alarms_clear_where
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.base.bulk_sql import grouped, rows_insert, rows_update
from nfvportal.portal.inventory.bulk import defer
from nfvportal.portal.inventory.models import Device, Link
from nfvportal.portal.inventory.services import Actor, fields_clean, validation_reported
from nfvportal.portal.inventory.site_networks import denials_checked

# The pair's own columns that users edit.
OWN_FIELDS: Final = tuple(
    each.name for each in SitePair._meta.fields if each.editable and not each.primary_key
)


def pair_save(
    *,
    pair: SitePair,
    links: Sequence[Link] | None = None,
    subnets: Sequence[Subnet] | None = None,
    settings: Mapping[str, Any] | None = None,
    actor: Actor,
) -> SitePair:
    """Create or change one site pair; see ``PairChange`` and ``pairs_save``."""
    return pairs_save(changes=[PairChange(pair, links, subnets, settings or {})], actor=actor)[0]


@recorded(lambda changes, **_: [change.pair for change in changes])
def pairs_save(*, changes: Sequence[PairChange], actor: Actor) -> list[SitePair]:
    """Create or change site pairs, and return their stored rows with links, subnets and newest map.

    Raises:
        InvalidInputError: names the field, e.g. ``links[1]`` or ``virtual_subnets[0].prefix``. ``batch_write`` finds
            the pair.
    """
    pairs, saved = [change.pair for change in changes], dict[int, SitePair]()
    with validation_reported(*pairs):
        with_forwards = [pair.gateway_a_id for pair in pairs if pair.headquarters_rank or pair.pk]
        for part in _rounds(changes, _lock(pairs)):
            others = _alternatives([change.pair for change in part])
            rows = _round_save(part, others)
            for at in range(max(map(len, others))):
                leaders = {each[at]: row for each, row in zip(others, rows, strict=True) if at < len(each)}
                _follow(leaders, actor)
            saved |= {row.pk: row for row in rows}
        for gateway in Device.objects.filter(pk__in=with_forwards).exclude(port_forwards=None):
            forwards_check(gateway)
    return [saved[pair.pk] for pair in pairs]


def _lock(pairs: Sequence[SitePair]) -> dict[int, int]:
    """Lock some pairs and their alternatives; return the stored branch of each."""
    ranked = Q(
        gateway_a__in=[pair.gateway_a_id for pair in pairs if pair.headquarters_rank], headquarters_rank__gt=0
    )
    rows = SitePair.objects.filter(Q(pk__in=[pair.pk for pair in pairs if pair.pk]) | ranked)
    return dict(rows.order_by("pk").select_for_update().values_list("pk", "gateway_a"))


def _rounds(changes: Sequence[PairChange], stored_branches: Mapping[int, int]) -> list[list[PairChange]]:
    """Divide changes so that those of a round share only headquarters. The others keep their order."""
    rounds = defaultdict[int, list[PairChange]](list)
    # By gateway, the number of its last round.
    as_branch, as_hub = Counter[int](), Counter[int]()
    for change in changes:
        pair = change.pair
        branches = {pair.gateway_a_id, stored_branches.get(pair.pk, pair.gateway_a_id)}
        number = 1 + max(as_branch[pair.gateway_b_id], *(max(as_branch[pk], as_hub[pk]) for pk in branches))
        for pk in branches:
            as_branch[pk] = number
        as_hub[pair.gateway_b_id] = max(as_hub[pair.gateway_b_id], number)
        rounds[number].append(change)
    return list(rounds.values())


def alternatives_of(pair: SitePair) -> list[SitePair]:
    """Return the pairs to the branch's other headquarters, if this one has a rank."""
    return _alternatives([pair])[0]


def _alternatives(pairs: Sequence[SitePair]) -> list[list[SitePair]]:
    branches = [pair.gateway_a_id for pair in pairs if pair.headquarters_rank]
    rows = described_pairs().filter(gateway_a__in=branches, headquarters_rank__gt=0) if branches else ()
    ranked = grouped(rows, "gateway_a_id")
    return [[each for each in ranked[pair.gateway_a_id] if each != pair] for pair in pairs]


def _written_pairs() -> QuerySet[SitePair]:
    """Return ``described_pairs`` without the sites, standbys and tunnel ends, which only specs and pages read."""
    links = Prefetch("links", WanLink.objects.select_related("link__a", "link__b"))
    subnets = Prefetch("subnets", VirtualSubnet.objects.select_related("home__link"))
    rows = described_pairs().select_related(None).prefetch_related(None)
    return rows.select_related("settings", "gateway_a", "gateway_b").prefetch_related(links, subnets)


def _round_save(changes: Sequence[PairChange], others: Sequence[Sequence[SitePair]]) -> list[SitePair]:
    """Save pairs that share only headquarters. ``others`` has the alternatives of each."""
    pairs = [change.pair for change in changes]
    stored = _written_pairs().in_bulk([pair.pk for pair in pairs if pair.pk])
    standby_ids = standbys_among(gateways_of(pairs))
    drafts = []
    for change, alternatives in zip(changes, others, strict=True):
        fields_clean(change.pair, standby_ids=standby_ids)
        drafts.append(_draft_of(change, stored.get(change.pair.pk), alternatives))
    automatic_add(drafts)
    with denials_checked([draft.pair.gateway_a_id for draft in drafts if _is_renumbered(draft)]):
        _check(drafts)
        _rows_save(drafts)
        _subnets_save(drafts, _links_save(drafts))
    found = _written_pairs().in_bulk([pair.pk for pair in pairs])
    saved = [found[pair.pk] for pair in pairs]
    _publish(saved, stored)
    return saved


def _draft_of(change: PairChange, stored: SitePair | None, others: Sequence[SitePair]) -> Draft:
    """Fill in what a change leaves out."""
    pair, links, subnets = change.pair, change.links, change.subnets
    links = [row.link for row in stored.links.all()] if links is None and stored else links or []
    subnets = subnets_of(stored) if subnets is None and stored else subnets or []
    if others and not (stored and stored.headquarters_rank):
        subnets = _join(subnets, others)
    pair.probe_key_sealed = pair.probe_key_sealed or new_probe_key()
    given: object = pair.probe_interval_ms  # an expression until a new pair has one
    if not isinstance(given, int | float):
        pair.probe_interval_ms = default_probe_interval_ms(links)
    return Draft(pair, links, subnets, change.settings, stored)


def _is_renumbered(draft: Draft) -> bool:
    prefixes = {each.prefix for each in draft.subnets}
    return draft.stored is not None and prefixes != {each.prefix for each in draft.stored.subnets.all()}


def _publish(saved: Sequence[SitePair], stored: Mapping[int, SitePair]) -> None:
    """Plan the maps of saved pairs, and tell pages and gateways."""
    maps_follow({pair: "site pair changed" if pair.pk in stored else "initial map" for pair in saved})
    announce_pairs(saved)
    ends, rerouted, lost, moved = list[_End](), list[int](), set[tuple[int, str]](), set[tuple[int, str]]()
    for pair in saved:
        old = stored.get(pair.pk)
        if old and old.name != pair.name:
            announce_removed(old.name)
        own = [*_ends(pair, 1), *(_ends(old, -1) if old else ())]
        ends += own
        if not old or _routed(old) != _routed(pair):
            rerouted += (end.gateway_id for end in own)
            earlier = _networks(old) if old else set()
            lost |= earlier - _networks(pair)
            moved |= earlier ^ _networks(pair)
    defer(_affected_mark, ends)
    if rerouted:  # it takes the lock of all sites
        defer(site_routes_refresh, rerouted)
        former_networks_keep(lost)
        defer(other_branches_mark, moved)


def _routed(pair: SitePair) -> tuple[object, ...]:
    return (
        pair.gateway_a_id,
        pair.gateway_b_id,
        pair.remote_prefixes,
        {each.prefix for each in pair.subnets.all()},
    )


def _networks(pair: SitePair) -> set[tuple[int, str]]:
    return {(pair.gateway_b_id, each.prefix) for each in pair.subnets.all() if each.origin != each.PROXY}


def _join(subnets: Sequence[Subnet], others: Sequence[SitePair]) -> Sequence[Subnet]:
    """Return the subnets of a pair that gets its rank: those of the branch's other headquarters."""
    if len(others) >= MAX_RANK:
        raise InvalidInputError("headquarters_rank", f"a branch can have at most {MAX_RANK} headquarters")
    shared = [replace(each, home=None) for each in subnets_of(others[0])]
    if subnets and {each.prefix for each in subnets} != {each.prefix for each in shared}:
        raise InvalidInputError("virtual_subnets", f"must be empty, or equal those of site pair {others[0]}")
    return subnets or shared


@recorded(lambda leaders, **_: list(leaders))
def _follow(leaders: Mapping[SitePair, SitePair], actor: Actor) -> None:
    """Give pairs the subnets of an alternative that has just been saved."""
    changes = []
    for other, saved in leaders.items():
        homes = {each.prefix: each.home for each in subnets_of(other)}
        subnets = [replace(each, home=homes.get(each.prefix)) for each in subnets_of(saved)]
        changes.append(PairChange(other, subnets=subnets))
    try:
        for part in _rounds(changes, {}):
            _round_save(part, [()] * len(part))
    except InvalidInputError as error:
        raise InvalidInputError(error.field, f"{error.limit} (at site pair {changes[0].pair})") from error


def _check(drafts: Sequence[Draft]) -> None:
    """Check pairs with their links and subnets, and save their branches' settings."""
    for draft in drafts:
        link_ports_check(draft)
    try:
        links_check(drafts)
        subnets_check(drafts)
        for draft in drafts:
            avoids_check(draft)
        branch_settings_save(drafts)
    except InvalidInputError:
        drafts[0].pair.validate_unique()  # of a pair that is added twice, the name says more than its links
        raise
    for field in ("gateway_a", "gateway_b"):
        ends = ((getattr(draft.pair, field), gateways_of(filter(None, [draft.stored]))) for draft in drafts)
        capacity_check(field, [gateway for gateway, held in ends if gateway.pk not in held])


def _rows_save(drafts: Sequence[Draft]) -> None:
    rows_update(
        [draft.pair for draft in drafts if draft.stored], [*OWN_FIELDS, "settings", "carries_internet"]
    )
    new = [draft.pair for draft in drafts if not draft.stored]
    for pair, number in zip(new, _free_numbers(len(new)) if new else (), strict=True):
        pair.pk = number
    try:
        rows_insert(new)
    except IntegrityError:
        for pair in new:
            pair.pk = None
        raise


def default_probe_interval_ms(links: Sequence[Link]) -> int:
    """Return the probe interval of a pair with these links that sets none."""
    return INTERNET_PROBE_INTERVAL_MS if any(map(is_internet_link, links)) else DIRECT_PROBE_INTERVAL_MS


def _free_numbers(count: int) -> list[int]:
    """Return the ids of new pairs. Agents derive routing tables from them, and accept 16 bits.

    Previews and failed imports consume the sequence too. Once it has passed the limit, unused numbers are taken.
    """
    with connection.cursor() as cursor:
        cursor.execute(
            "SELECT nextval(pg_get_serial_sequence('wan_sitepair', 'id')) FROM generate_series(1, %s)",
            [count],
        )
        numbers = sorted(number for (number,) in cursor.fetchall())
        if numbers[-1] > MAX_PAIR_NUMBER:
            cursor.execute(
                "SELECT (%(start)s + step) %% %(most)s + 1 FROM generate_series(0, %(most)s - 1) AS step WHERE "
                "(SELECT id FROM wan_sitepair WHERE id = (%(start)s + step) %% %(most)s + 1) IS NULL LIMIT %(count)s",
                {"start": numbers[0] % MAX_PAIR_NUMBER, "most": MAX_PAIR_NUMBER, "count": count},
            )
            numbers = [number for (number,) in cursor.fetchall()]
    if len(numbers) < count:
        raise InvalidInputError("", f"a portal has at most {MAX_PAIR_NUMBER:,} site pairs")
    return numbers


def pair_change(pair: SitePair, fields: Mapping[str, Any]) -> PairChange:
    """Give a site pair checked values of its REST shape; what is left out stays."""
    for name in fields.keys() & OWN_FIELDS:
        setattr(pair, name, fields[name])
    subnets = fields.get("virtual_subnets")
    if subnets is not None:
        subnets = [Subnet(**{**row, "home": row.get("home", {}).get("link")}) for row in subnets]
    settings = {name: value for name, value in fields.items() if name in GATEWAY_SETTINGS}
    return PairChange(pair, fields.get("links"), subnets, settings)


@recorded(lambda pairs, **_: pairs)
def pairs_delete(*, pairs: Sequence[SitePair], actor: Actor, remembers_links: bool = True) -> None:
    """Delete site pairs; their gateways keep their uplinks and settings. Reports keep what their links were like."""
    if remembers_links:
        links_remember(rows=WanLink.objects.filter(pair__in=pairs))
    ends = [end for pair in pairs for end in _ends(pair, -1)]
    for pair in pairs:
        alarms_clear_where(about=f"site_pair:{pair.pk}")
        announce_removed(pair.name)
    firewalls_keep(pairs)
    shortcuts_end([pair.gateway_a_id for pair in pairs])
    networks = [each for pair in pairs for each in _networks(pair)]
    former_networks_keep(networks)
    SitePair.objects.filter(pk__in=[pair.pk for pair in pairs]).delete()
    backhaul_end(pairs)
    defer(other_branches_mark, networks)
    defer(_affected_mark, ends)
    defer(site_routes_refresh, [end.gateway_id for end in ends])


def edited_pairs() -> QuerySet[SitePair]:
    """Return all site pairs, with what ``pair_fields`` reads."""
    return SitePair.objects.select_related("settings", "gateway_a", "gateway_b").prefetch_related(
        Prefetch("links", WanLink.objects.select_related("link")),
        Prefetch("subnets", VirtualSubnet.objects.select_related("home__link")),
    )


def pair_fields(pair: SitePair) -> dict[str, Any]:
    """Return what people edit of a row of ``edited_pairs``, as plain values."""
    fields = {name: getattr(pair, name) for name in OWN_FIELDS} | settings_fields(pair.branch)
    return {
        **{name: str(value) if isinstance(value, Model) else value for name, value in fields.items()},
        "links": [row.link.name for row in pair.links.all()],
        "virtual_subnets": [
            {
                "index": subnet.index,
                "prefix": subnet.prefix,
                "is_default": subnet.is_default,
                "home": subnet.home.name if subnet.home else None,
            }
            for subnet in subnets_of(pair)
        ],
    }


def _links_save(drafts: Sequence[Draft]) -> dict[Link, WanLink]:
    """Give pairs the links that are wanted, and return their rows. Those that stay keep their history."""
    rows_of, former, gone, added, shifted = (
        {},
        list[int | None](),
        list[WanLink](),
        list[WanLink](),
        list[WanLink](),
    )
    for draft in drafts:
        old = list(draft.stored.links.all()) if draft.stored else []
        kept = [row for row in old if row.link in draft.links]
        new = [
            WanLink(pair=draft.pair, link=link)
            for link in draft.links
            if all(row.link != link for row in old)
        ]
        rows_of[draft.pair] = [*kept, *new]
        former += (row.uplink_id for row in old)
        gone += (row for row in old if row not in kept)
        added += new
        shifted += kept if new or kept != old else ()
    if gone:
        leaving = WanLink.objects.filter(pk__in=[row.pk for row in gone])
        links_remember(rows=leaving.all())
        uplinks_keep(tunnel_ends(row.link for row in gone))
        leaving.delete()
    histories_resume(added)
    tunnels_place(rows_of, former)
    WanLink.objects.bulk_update(shifted, ["uplink", "hub_uplink", "is_spare"])
    rows_insert(added)
    return {row.link: row for rows in rows_of.values() for row in rows}


def _subnets_save(drafts: Sequence[Draft], links: Mapping[Link, WanLink]) -> None:
    rows = {
        (draft.pair.pk, subnet.index): VirtualSubnet(
            pair=draft.pair,
            index=subnet.index,
            prefix=subnet.prefix,
            is_default=subnet.is_default,
            origin=subnet.origin,
            home=links[subnet.home] if subnet.home else None,
        )
        for draft in drafts
        for subnet in draft.subnets
    }
    old = (row for draft in drafts if draft.stored for row in draft.stored.subnets.all())
    if gone := [row.pk for row in old if (row.pair_id, row.index) not in rows]:
        VirtualSubnet.objects.filter(pk__in=gone).delete()
    VirtualSubnet.objects.bulk_create(
        rows.values(),
        update_conflicts=True,
        unique_fields=["pair", "index"],
        update_fields=["prefix", "is_default", "origin", "home"],
    )


class _End(NamedTuple):
    """A gateway of a pair that was saved or deleted, and by how many links that changed its load."""

    gateway_id: int
    site_id: int
    link_count: int


def _ends(pair: SitePair, sign: int) -> list[_End]:
    link_count = sign * len(pair.links.all())
    return [_End(gateway.pk, gateway.site_id, link_count) for gateway in (pair.gateway_a, pair.gateway_b)]


def _affected_mark(ends: list[_End]) -> None:
    """Mark the gateways of changed pairs, the hosts at their sites, and the gateways whose probe interval changes."""
    added: Counter[int] = Counter()
    for end in ends:
        added[end.gateway_id] += end.link_count
    is_host = Q(roles__contains=["wan.host"]) | Q(roles__contains=["lab.traffic"])
    hosts = Device.objects.order_by().filter(is_host, site__in={end.site_id for end in ends})
    with_standbys_mark({*added, *hosts.values_list("pk", flat=True), *_repaced(added)})
    policy_users_mark(added.keys())


def _repaced(added: Counter[int]) -> set[int]:
    """Return the gateways of the pairs whose probe interval changes because gateways gained or lost links."""
    changed = [pk for pk, count in added.items() if count]
    if not changed:
        return set()
    now, repaced = link_counts(changed), set[int]()
    intervals = list(SitePair.objects.order_by().values_list("probe_interval_ms", flat=True).distinct())
    for wanted_ms in intervals:
        paces = partial(probe_interval_ms, wanted_ms)
        if ids := [pk for pk in changed if paces(now[pk]) != paces(now[pk] - added[pk])]:
            pairs = SitePair.objects.filter(
                Q(gateway_a__in=ids) | Q(gateway_b__in=ids), probe_interval_ms=wanted_ms
            )
            repaced.update(*pairs.values_list("gateway_a", "gateway_b"))
    return repaced

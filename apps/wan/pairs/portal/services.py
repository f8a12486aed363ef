"""Site pairs with their links and virtual subnets: checked, saved and deleted as one."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final, NamedTuple

from django.db import IntegrityError, connection, transaction
from django.db.models import Model, Q

from apps.wan.direct.portal.services import shortcuts_end
from apps.wan.firewall.portal.services import (
    firewalls_keep,
    former_networks_keep,
    other_branches_mark,
    tunnel_ends,
    uplinks_keep,
)
from apps.wan.formats.gateway_spec import MAX_PAIRS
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
from apps.wan.pairs.portal.announcements import announce_pair, announce_removed
from apps.wan.pairs.portal.former_links import links_joining, links_remember
from apps.wan.pairs.portal.maps import map_follow
from apps.wan.pairs.portal.models import SitePair, VirtualSubnet, WanLink
from apps.wan.pairs.portal.probe_keys import new_probe_key
from apps.wan.pairs.portal.subnets import Subnet as Subnet
from apps.wan.pairs.portal.subnets import subnets_check, subnets_of, with_automatic
from apps.wan.pairs.settings import DIRECT_PROBE_INTERVAL_MS, INTERNET_PROBE_INTERVAL_MS
from apps.wan.routing.portal.site_routes import policy_users_mark, site_routes_refresh
from apps.wan.standby.portal.services import with_standbys_mark
from apps.wan.uplinks.portal.services import tunnels_place
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.probe_codec import MAX_LINKS
from nfvportal.plugins import PortUse
from nfvportal.portal.alarms.services import alarms_clear_where
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.inventory.bulk import defer
from nfvportal.portal.inventory.models import Device, Link
from nfvportal.portal.inventory.ports import ports_check
from nfvportal.portal.inventory.services import Actor, fields_clean, validation_reported
from nfvportal.portal.inventory.site_networks import denials_checked

# The pair's own columns that users edit.
OWN_FIELDS: Final = tuple(
    each.name for each in SitePair._meta.fields if each.editable and not each.primary_key
)


@recorded("pair")
def pair_save(
    *,
    pair: SitePair,
    links: Sequence[Link] | None = None,
    subnets: Sequence[Subnet] | None = None,
    settings: Mapping[str, Any] | None = None,
    actor: Actor,
) -> SitePair:
    """Create or change a site pair.

    Args:
        links: all that it shall have; of one that is missing only reports still know. ``None``: they stay as they are.
        subnets: likewise, apart from the automatic ones.
        settings: new values of the branch's WAN settings.

    Raises:
        InvalidInputError: names the field, e.g. ``links[1]`` or ``virtual_subnets[0].prefix``.
    """
    with validation_reported(pair):
        others, is_new = alternatives_of(pair, is_locked=True), pair.pk is None
        saved = _pair_save(pair, links, subnets, settings or {}, others, actor)
        for other in others:
            _follow(other, saved, actor)
        if pair.headquarters_rank or not is_new:
            forwards_check(saved.gateway_a)
    return saved


def alternatives_of(pair: SitePair, *, is_locked: bool = False) -> list[SitePair]:
    """Return the pairs to the branch's other headquarters, if this one has a rank."""
    if not pair.headquarters_rank:
        return []
    ranked = Q(gateway_a=pair.gateway_a_id, headquarters_rank__gt=0)
    if is_locked:
        list(SitePair.objects.filter(ranked).order_by("pk").select_for_update().values_list("pk"))
    return list(described_pairs().filter(ranked).exclude(pk=pair.pk))


def _pair_save(
    pair: SitePair,
    links: Sequence[Link] | None,
    subnets: Sequence[Subnet] | None,
    settings: Mapping[str, Any],
    others: Sequence[SitePair],
    actor: Actor,
) -> SitePair:
    stored = None
    if pair.pk is not None and SitePair.objects.select_for_update().filter(pk=pair.pk).exists():
        stored = described_pairs().get(pk=pair.pk)
    before = pair_fields(stored) if stored else None
    links = [row.link for row in stored.links.all()] if links is None and stored else links or []
    subnets = subnets_of(stored) if subnets is None and stored else subnets or []
    pair.probe_key_sealed = pair.probe_key_sealed or new_probe_key()
    fields_clean(pair)
    if others and not (stored and stored.headquarters_rank):
        subnets = _join(pair, subnets, others[0])
    subnets = with_automatic(pair, subnets, links, subnets_of(stored, is_automatic=True) if stored else ())
    _ports_check(pair, set(links) - {row.link for row in stored.links.all()} if stored else set(links))
    is_renumbered = stored and {each.prefix for each in subnets} != {
        each.prefix for each in stored.subnets.all()
    }
    with denials_checked([pair.gateway_a_id] if is_renumbered else []):
        _row_save(pair, stored, links, subnets, settings)
        _parts_save(pair, stored, links, subnets)
    saved = described_pairs().get(pk=pair.pk)
    after = pair_fields(saved)
    if before != after:
        action = "wan.pair_update" if before else "wan.pair_create"
        audit_record(actor=actor, action=action, subject=pair.name, before=before, after=after)
    map_follow(pair=saved, reason="site pair changed" if before else "initial map")
    if stored and stored.name != saved.name:
        announce_removed(stored.name)
    announce_pair(saved)
    ends = [*_ends(saved, 1), *(_ends(stored, -1) if stored else ())]
    defer(_affected_mark, ends)
    if not stored or _routed(stored) != _routed(saved):  # it takes the lock of all sites
        defer(site_routes_refresh, [end.gateway_id for end in ends])
        earlier = _networks(stored) if stored else set()
        former_networks_keep(earlier - _networks(saved))
        defer(other_branches_mark, _networks(saved) ^ earlier)
    return saved


def _ports_check(pair: SitePair, added: set[Link]) -> None:
    for gateway in (pair.gateway_a, pair.gateway_b) if added else ():
        uses = (
            PortUse(end.name) for link in added for end in (link.a, link.b) if end.device_id == gateway.pk
        )
        ports_check("links", gateway, uses, app="wan")


def _routed(pair: SitePair) -> tuple[object, ...]:
    return (
        pair.gateway_a_id,
        pair.gateway_b_id,
        pair.remote_prefixes,
        {each.prefix for each in pair.subnets.all()},
    )


def _networks(pair: SitePair) -> set[tuple[int, str]]:
    return {(pair.gateway_b_id, each.prefix) for each in pair.subnets.all() if each.origin != each.PROXY}


def _join(pair: SitePair, subnets: Sequence[Subnet], other: SitePair) -> Sequence[Subnet]:
    """Return the subnets of a pair that gets its rank: those of the branch's other headquarters."""
    if len(alternatives_of(pair)) >= MAX_RANK:
        raise InvalidInputError("headquarters_rank", f"a branch can have at most {MAX_RANK} headquarters")
    shared = [replace(each, home=None) for each in subnets_of(other)]
    if subnets and {each.prefix for each in subnets} != {each.prefix for each in shared}:
        raise InvalidInputError("virtual_subnets", f"must be empty, or equal those of site pair {other}")
    return subnets or shared


@recorded("other")
def _follow(other: SitePair, saved: SitePair, actor: Actor) -> None:
    """Give another headquarters of the branch the subnets of a pair."""
    homes = {each.prefix: each.home for each in subnets_of(other)}
    subnets = [replace(each, home=homes.get(each.prefix)) for each in subnets_of(saved)]
    try:
        _pair_save(other, None, subnets, {}, (), actor)
    except InvalidInputError as error:
        raise InvalidInputError(error.field, f"{error.limit} (at site pair {other})") from error


def _row_save(
    pair: SitePair,
    stored: SitePair | None,
    links: Sequence[Link],
    subnets: Sequence[Subnet],
    settings: Mapping[str, Any],
) -> None:
    """Check a pair with its links and subnets, and save its own row and its branch's settings."""
    given: object = pair.probe_interval_ms  # an expression until a new pair has one
    if not isinstance(given, int | float):
        pair.probe_interval_ms = default_probe_interval_ms(links)
    try:
        links_check(pair, links)
        subnets_check(pair, subnets, links)
        avoids_check(pair, links)
        branch_settings_save(pair, stored, settings, has_tunnel=any(map(is_internet_link, links)))
    except InvalidInputError:
        pair.validate_unique()  # of a pair that is added twice, the name says more than its links
        raise
    held = (stored.gateway_a_id, stored.gateway_b_id) if stored else ()
    for field in ("gateway_a", "gateway_b"):
        if (gateway := getattr(pair, field)).pk not in held:
            capacity_check(field, gateway)
    if stored:
        pair.save(update_fields=[*OWN_FIELDS, "settings", "carries_internet"])
        return
    pair.pk = _free_number()
    try:
        pair.save(force_insert=True)
    except IntegrityError:
        pair.pk = None
        raise


def default_probe_interval_ms(links: Sequence[Link]) -> int:
    """Return the probe interval of a pair with these links that sets none."""
    return INTERNET_PROBE_INTERVAL_MS if any(map(is_internet_link, links)) else DIRECT_PROBE_INTERVAL_MS


def capacity_check(field: str, gateway: Device, added_count: int = 1) -> None:
    """Reject more site pairs than an agent accepts: it would reject its whole configuration.

    Raises:
        InvalidInputError: names ``field``.
    """
    count = SitePair.objects.filter(Q(gateway_a=gateway) | Q(gateway_b=gateway)).count() + added_count
    if count > MAX_PAIRS:
        limit = f"{gateway} would have {count:,} site pairs, and a gateway serves at most {MAX_PAIRS:,}"
        raise InvalidInputError(field, f"{limit}; distribute the branches over several headquarters gateways")


def _free_number() -> int:
    """Return the id of a new pair. Agents derive routing tables from it, and accept 16 bits.

    Previews and failed imports consume the sequence too. Once it has passed the limit, unused numbers are taken.
    """
    with connection.cursor() as cursor:
        cursor.execute("SELECT nextval(pg_get_serial_sequence('wan_sitepair', 'id'))")
        number: int = cursor.fetchone()[0]
        if number <= MAX_PAIR_NUMBER:
            return number
        start = number % MAX_PAIR_NUMBER
        cursor.execute(
            "SELECT (%(start)s + step) %% %(most)s + 1 FROM generate_series(0, %(most)s - 1) AS step WHERE "
            "(SELECT id FROM wan_sitepair WHERE id = (%(start)s + step) %% %(most)s + 1) IS NULL LIMIT 1",
            {"start": start, "most": MAX_PAIR_NUMBER},
        )
        if free := cursor.fetchone():
            return int(free[0])
    raise InvalidInputError("", f"a portal has at most {MAX_PAIR_NUMBER:,} site pairs")


def pair_fields_save(*, entity: SitePair, fields: Mapping[str, Any], actor: Actor) -> SitePair:
    """Give a site pair checked values of its REST shape and save it; what is left out stays. See ``pair_save``."""
    for name in fields.keys() & OWN_FIELDS:
        setattr(entity, name, fields[name])
    subnets = fields.get("virtual_subnets")
    if subnets is not None:
        subnets = [Subnet(**{**row, "home": row.get("home", {}).get("link")}) for row in subnets]
    settings = {name: value for name, value in fields.items() if name in GATEWAY_SETTINGS}
    return pair_save(pair=entity, links=fields.get("links"), subnets=subnets, settings=settings, actor=actor)


def pair_delete(*, pair: SitePair, actor: Actor) -> None:
    """Delete a site pair; its gateways keep their uplinks and settings. Reports keep what its links were like."""
    with transaction.atomic():
        links_remember(rows=pair.links.all())
        pairs_delete(pairs=[pair], actor=actor)


@recorded(lambda pairs, **_: pairs)
@transaction.atomic
def pairs_delete(*, pairs: Sequence[SitePair], actor: Actor) -> None:
    """Delete site pairs together, without keeping their links for reports."""
    ends = [end for pair in pairs for end in _ends(pair, -1)]
    for pair in pairs:
        alarms_clear_where(about=f"site_pair:{pair.pk}")
        audit_record(
            actor=actor, action="wan.pair_delete", subject=pair.name, before=pair_fields(pair), after=None
        )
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


def pair_fields(pair: SitePair) -> dict[str, Any]:
    """Return what people edit of a row of ``described_pairs``, as plain values."""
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


def links_check(pair: SitePair, links: Sequence[Link]) -> None:
    """Refuse links that the pair cannot have.

    Raises:
        InvalidInputError: names ``links`` or ``links[index]``.
    """
    if not 1 <= len(links) <= MAX_LINKS:
        raise InvalidInputError("links", f"must be 1 to {MAX_LINKS} links that end at both gateways")
    taken = WanLink.objects.order_by().filter(link__in=links).values_list("link", "pair")
    owners = {link_id: pair_id for link_id, pair_id in taken if pair_id != pair.pk}
    for at, link in enumerate(links):
        if {link.a.device_id, link.b.device_id} != {pair.gateway_a_id, pair.gateway_b_id}:
            ends = f"{link.name} connects {link.a.device} and {link.b.device}"
            wanted = f"it must connect {pair.gateway_a} and {pair.gateway_b}"
            raise InvalidInputError(f"links[{at}]", f"{ends}; {wanted}")
        if link.pk in owners:
            owner = SitePair.objects.get(pk=owners[link.pk])
            raise InvalidInputError(f"links[{at}]", f"{link.name} already belongs to site pair {owner}")
        if link in links[:at]:
            raise InvalidInputError(f"links[{at}]", f"{link.name} is listed twice")


def avoids_check(pair: SitePair, links: Sequence[Link]) -> None:
    """Refuse classes of traffic that avoid what is no link of the pair.

    Raises:
        InvalidInputError: names ``class_avoids``.
    """
    names = [link.name for link in links]
    for item in pair.class_avoids:
        if item.partition("=")[2] not in names:
            raise InvalidInputError("class_avoids", f"{item}: the link must be one of {', '.join(names)}")


def _parts_save(
    pair: SitePair, stored: SitePair | None, links: Sequence[Link], subnets: Sequence[Subnet]
) -> None:
    """Make the pair's links and subnets those that are wanted; rows that stay keep their history."""
    rows = {row.link: row for row in stored.links.all()} if stored else {}
    if gone := [row.pk for link, row in rows.items() if link not in links]:
        links_remember(rows=WanLink.objects.filter(pk__in=gone))
        uplinks_keep(tunnel_ends(link for link in rows if link not in links))
        WanLink.objects.filter(pk__in=gone).delete()
    former = [row.uplink_id for row in rows.values()]
    kept = [row for link, row in rows.items() if link in links]
    added = links_joining(pair=pair, links=[link for link in links if link not in rows])
    tunnels_place(pair, [*kept, *added], former)
    WanLink.objects.bulk_update(kept if added or gone else [], ["uplink", "hub_uplink", "is_spare"])
    rows |= {row.link: row for row in WanLink.objects.bulk_create(added)}
    if stored:
        pair.subnets.exclude(index__in=[subnet.index for subnet in subnets]).delete()
    VirtualSubnet.objects.bulk_create(
        [
            VirtualSubnet(
                pair=pair,
                index=subnet.index,
                prefix=subnet.prefix,
                is_default=subnet.is_default,
                origin=subnet.origin,
                home=rows[subnet.home] if subnet.home else None,
            )
            for subnet in subnets
        ],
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

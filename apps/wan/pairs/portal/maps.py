"""Maps: the portal's view of which link carries which virtual subnet, and why."""

from collections.abc import Iterable, Mapping, Sequence

from django.contrib.auth.models import AbstractBaseUser, AnonymousUser
from django.db import transaction
from django.db.models import Max, prefetch_related_objects

from apps.wan.gateway.portal.specs import described_pairs
from apps.wan.pairs.portal.announcements import announce_maps
from apps.wan.pairs.portal.mapping import home_of, mapping_to_json, planned_map
from apps.wan.pairs.portal.models import LinkState, MapEpoch, SitePair
from apps.wan.standby.portal.services import with_standbys_mark
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.services import events_publish
from nfvportal.portal.jobs.each import for_each

GATEWAYS = "gateways"


def map_replan(*, pair_id: int, reason: str, actor: str = GATEWAYS) -> MapEpoch | None:
    """Compute the pair's map from what its gateways say, and start a new epoch when it changed.

    Returns the new epoch, ``None`` when the newest one still holds or the pair is gone. Safe to run twice and at the
    same time: the pair's row is locked.
    """
    with transaction.atomic():
        pair = _locked(pair_id)
        if pair is None or (mapping := planned_map(pair)) == pair.riding:
            return None
        return _epoch_start(pair, mapping, reason=reason, actor=actor)


def maps_follow(reasons: Mapping[SitePair, str]) -> None:
    """Do ``map_replan`` for rows of ``described_pairs`` that this transaction has locked and just read."""
    prefetch_related_objects([row for pair in reasons for row in pair.links.all()], "states")
    planned = ((pair, planned_map(pair)) for pair in reasons)
    if epochs := [
        _next_epoch(pair, new, reasons[pair], GATEWAYS) for pair, new in planned if new != pair.riding
    ]:
        _epochs_start(epochs)


def maps_compare(pairs: Iterable[SitePair], reasons: Mapping[int, str], *, reason: str) -> None:
    """Recompute the subnet maps of pairs, in a constant number of queries. The rows get their new maps.

    Args:
        pairs: of ``described_pairs`` with the links' states.
        reasons: by pair, where there is a better one than ``reason``.
    """
    planned = for_each(pairs, lambda pair: (pair, planned_map(pair)), task="wan.reconcile")
    if not (due := {pair: mapping for pair, mapping in planned if mapping != pair.riding}):
        return
    with transaction.atomic():
        rows = SitePair.objects.filter(pk__in=[pair.pk for pair in due]).order_by("pk")
        locked = list(rows.select_for_update(no_key=True).values_list("pk", flat=True))
        epochs = dict(rows.filter(pk__in=locked).values_list("pk").annotate(Max("epochs__number")))
        states = set(LinkState.objects.filter(wan_link__pair__in=locked).values_list("pk", "updated_at"))
        fresh = []
        for pair, mapping in due.items():
            read = {(each.pk, each.updated_at) for link in pair.links.all() for each in link.states.all()}
            if pair.pk in epochs and epochs[pair.pk] == pair.epoch and read <= states:
                fresh.append(_next_epoch(pair, mapping, reasons.get(pair.pk, reason), GATEWAYS))
                pair.epoch, pair.riding = fresh[-1].number, mapping
            else:  # it has changed since it was read
                map_replan(pair_id=pair.pk, reason=reasons.get(pair.pk, reason))
        _epochs_start(fresh)


@recorded("pair")
def map_set(
    *, pair: SitePair, homes: Mapping[int, str], actor: AbstractBaseUser | AnonymousUser, reason: str = ""
) -> MapEpoch:
    """Let an operator decide where virtual subnets are at home; gateways move them at once where the link is up.

    Args:
        homes: index -> link name; indices that are left out stay.

    Raises:
        InvalidInputError: an index or a link is unknown, or the pair was deleted.
    """
    locked = _locked(pair.pk)
    if locked is None:
        raise InvalidInputError("pair", f"{pair.name} was deleted")
    links = {row.link.name: row for row in locked.links.all()}
    subnets = {row.index: row for row in locked.subnets.all()}
    before = mapping_to_json(home_of(subnets.values(), links.values()))
    for index, name in homes.items():
        if index not in subnets:
            raise InvalidInputError(f"mapping.{index}", f"must be one of {', '.join(map(str, subnets))}")
        if name not in links:
            raise InvalidInputError(f"mapping.{index}", f"must be one of {', '.join(links)}")
        subnets[index].home = links[name]
        subnets[index].save(update_fields=["home"])
    after = mapping_to_json(home_of(subnets.values(), links.values()))
    audit_record(actor=actor, action="wan.map_set", subject=locked.name, before=before, after=after)
    name = actor.get_username() if not isinstance(actor, AnonymousUser) else ""
    return _epoch_start(locked, planned_map(locked), reason=reason or "set by an operator", actor=name)


def _locked(pair_id: int) -> SitePair | None:
    """Return a pair with all that its map follows from; nobody else changes its map until the transaction ends."""
    if not SitePair.objects.select_for_update().filter(pk=pair_id).exists():
        return None
    return described_pairs().prefetch_related("links__states").get(pk=pair_id)


def _epoch_start(pair: SitePair, mapping: dict[str, str], *, reason: str, actor: str) -> MapEpoch:
    epoch = _next_epoch(pair, mapping, reason, actor)
    _epochs_start([epoch])
    return epoch


def _next_epoch(pair: SitePair, mapping: dict[str, str], reason: str, actor: str) -> MapEpoch:
    return MapEpoch(
        pair=pair, number=(pair.epoch or 0) + 1, mapping=mapping, reason=reason[:200], actor=actor
    )


def _epochs_start(epochs: Sequence[MapEpoch]) -> None:
    MapEpoch.objects.bulk_create(epochs)
    with_standbys_mark([pk for each in epochs for pk in (each.pair.gateway_a_id, each.pair.gateway_b_id)])
    events_publish(
        [
            Event(
                type="wan.map_changed",
                at=each.created_at,
                severity="info",
                subject=each.pair.name,
                data={name: getattr(each, name) for name in ("number", "mapping", "reason", "actor")},
            )
            for each in epochs
        ]
    )
    announce_maps(epochs)

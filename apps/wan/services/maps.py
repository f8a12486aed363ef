"""Maps: the portal's view of which link carries which virtual subnet, and why."""

from collections.abc import Iterable, Mapping

from django.contrib.auth.models import AbstractBaseUser, AnonymousUser
from django.db import transaction
from django.db.models import prefetch_related_objects

from apps.wan.mapping import home_of, mapping_to_json, planned_map
from apps.wan.models import MapEpoch, SitePair
from apps.wan.services.announcements import announce_map
from apps.wan.services.standbys import with_standbys_mark
from apps.wan.specs.gateway import described_pairs
from nfvportal.audit.journal import recorded
from nfvportal.audit.services import audit_record
from nfvportal.events.services import event_publish
from nfvportal.jobs.each import for_each
from nfvportal.lib.errors import InvalidInputError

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


def map_follow(*, pair: SitePair, reason: str) -> None:
    """Do ``map_replan`` for a row of ``described_pairs`` that this transaction has locked and just read."""
    prefetch_related_objects(list(pair.links.all()), "states")
    if (mapping := planned_map(pair)) != pair.riding:
        _epoch_start(pair, mapping, reason=reason, actor=GATEWAYS)


def maps_compare(pairs: Iterable[SitePair], *, reason: str, task: str) -> None:
    """Plan pairs anew. Only those whose map would change are locked and written, each for itself.

    Args:
        pairs: of ``described_pairs`` with the links' states.
        task: that asks; an alarm names it when a pair fails.
    """

    def compare(pair: SitePair) -> None:
        if planned_map(pair) != pair.riding:
            map_replan(pair_id=pair.pk, reason=reason)

    for_each(pairs, compare, task=task)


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
    with transaction.atomic():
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
    epoch = MapEpoch.objects.create(
        pair=pair, number=(pair.epoch or 0) + 1, mapping=mapping, reason=reason[:200], actor=actor
    )
    with_standbys_mark([pair.gateway_a_id, pair.gateway_b_id])
    event_publish(
        type="wan.map_changed",
        at_s=epoch.created_at.timestamp(),
        severity="info",
        subject=pair.name,
        data={"number": epoch.number, "mapping": mapping, "reason": epoch.reason, "actor": actor},
    )
    announce_map(epoch)
    return epoch

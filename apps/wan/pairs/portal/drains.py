"""Drains: a link stays probed, but carries traffic only while no other link can."""

import time

from django.db import transaction

from apps.wan.events import DrainData
from apps.wan.pairs.portal.announcements import announce_pair
from apps.wan.pairs.portal.mapping import is_in_service
from apps.wan.pairs.portal.maps import map_replan
from apps.wan.pairs.portal.models import Drill, DrillState, SitePair, WanLink
from apps.wan.standby.portal.services import with_standbys_mark
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.interfaces.contract import StateConflictError


@transaction.atomic
def link_drain(*, link: WanLink, reason: str, actor: str) -> DrainData | None:
    """Move all traffic off a link; return the new drain, or ``None`` if it is already drained.

    Raises:
        StateConflictError: no other link of the site pair could take the traffic.
    """
    if _locked_drain(link):
        return None
    under_test = Drill.objects.filter(state=DrillState.RUNNING).values("wan_link")
    others = link.pair.links.exclude(pk=link.pk).exclude(pk__in=under_test)
    if not any(map(is_in_service, others.prefetch_related("states"))):
        raise StateConflictError(
            f"{link.link.name} cannot be drained: no other link of {link.pair.name} is up and in service"
        )
    drain: DrainData = {"since_s": time.time(), "by": actor, "reason": reason}
    _save(link, drain, actor)
    return drain


@transaction.atomic
def link_undrain(*, link: WanLink, actor: str, since_s: float | None = None) -> DrainData | None:
    """Return a link to service; return the drain that ended, if any.

    Args:
        since_s: end only the drain that began then.
    """
    drain = _locked_drain(link)
    if drain is None or since_s not in (None, drain["since_s"]):
        return None
    _save(link, None, actor)
    return drain


def _locked_drain(link: WanLink) -> DrainData | None:
    """Lock the site pair, so that two drains cannot each rely on the other's link, and read the link's drain."""
    SitePair.objects.select_for_update().filter(pk=link.pair_id).exists()
    return WanLink.objects.filter(pk=link.pk).values_list("drain", flat=True).first()


def _save(link: WanLink, drain: DrainData | None, actor: str) -> None:
    pair, name = link.pair, link.link.name
    WanLink.objects.filter(pk=link.pk).update(drain=drain)
    event_publish(
        type="wan.link_drained" if drain else "wan.link_undrained",
        at_s=time.time(),
        severity="warning" if drain else "info",
        subject=name,
        data={"link": name, "pair": pair.name, "by": actor, **(drain or {})},
    )
    map_replan(pair_id=pair.pk, reason=f"{name} {'drained' if drain else 'returned to service'}", actor=actor)
    with_standbys_mark([pair.gateway_a_id, pair.gateway_b_id])
    announce_pair(pair)

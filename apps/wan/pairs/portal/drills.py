"""Drills: a link is cut on purpose, now or at a time of maintenance, to see what its failure would cost.

Its failure raises no alarm and does not count against its provider; all other alarms go on.
"""

import math
from datetime import datetime, timedelta
from typing import Final

from django.db import transaction
from django.utils import timezone

from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.pairs.portal.announcements import announce_drills
from apps.wan.pairs.portal.mapping import at_work, worst_state
from apps.wan.pairs.portal.models import Drill, DrillState, SitePair, WanLink
from apps.wan.standby.portal.services import with_standbys_mark
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.inventory.models import DeviceStatus
from nfvportal.portal.inventory.services import Actor

OPEN: Final = (DrillState.PLANNED, DrillState.RUNNING)
# Later than this, people may be back at work.
LATE: Final = timedelta(minutes=2)
AHEAD: Final = timedelta(days=365)
MAX_OPEN: Final = 10


def drill_plan(*, link: WanLink, duration_s: int, starts_at: datetime | None, actor: Actor) -> Drill:
    """Plan a drill; without ``starts_at``, begin it.

    Raises:
        InvalidInputError: the time has passed, or the site would not bear it now.
    """
    now = timezone.now()
    if starts_at and not now - LATE / 2 <= starts_at <= now + AHEAD:
        raise InvalidInputError("starts_at", "must be within the next year; omit it to start now")
    with transaction.atomic():
        _lock(link.pair_id)
        if Drill.objects.filter(wan_link__pair=link.pair_id, state__in=OPEN).count() >= MAX_OPEN:
            raise InvalidInputError("link", f"a site pair can have at most {MAX_OPEN} pending failover tests")
        if starts_at is None and (why := _why_not(link)):
            raise InvalidInputError("link", why)
        drill = Drill(wan_link=link, starts_at=starts_at or now, duration_s=duration_s, actor=str(actor))
        _save(drill, DrillState.PLANNED if starts_at else DrillState.RUNNING)
        told = {"starts_at": drill.starts_at.isoformat(), "duration_s": duration_s}
        audit_record(actor=actor, action="wan.drill_plan", subject=link.link.name, before=None, after=told)
    return drill


def drill_cancel(*, drill: Drill, actor: Actor) -> None:
    """Call a drill off, or end it now; one that is over stays as it is."""
    with transaction.atomic():
        _lock(drill.wan_link.pair_id)
        drill.refresh_from_db()
        if drill.state in OPEN:
            before, subject = {"state": drill.state}, drill.wan_link.link.name
            _end(drill, f"stopped by {actor}")
            audit_record(actor=actor, action="wan.drill_cancel", subject=subject, before=before, after=None)


def drills_advance() -> None:
    """Begin the drills whose time has come, and end those that are over or that their site does not bear."""
    due = Drill.objects.filter(state__in=OPEN, starts_at__lte=timezone.now())
    for pk, pair_id in due.order_by("starts_at").values_list("pk", "wan_link__pair"):
        with transaction.atomic():
            _lock(pair_id)
            if drill := due.filter(pk=pk).first():
                _advance(drill, timezone.now())


def _advance(drill: Drill, now: datetime) -> None:
    if drill.state == DrillState.RUNNING:
        if now >= drill.ends_at:
            _save(drill, DrillState.OVER)
        elif not _working(drill.wan_link.pair) - {drill.wan_link}:
            _end(drill, "stopped: no other link was up")
        elif drill.wan_link.failovers.filter(is_drill=True, restored_at__gt=drill.starts_at).exists():
            _end(drill, "stopped by the gateways: the other links were unreachable")
    elif now > drill.starts_at + LATE:
        _end(drill, "the portal was not running at the scheduled time")
    elif why := _why_not(drill.wan_link):
        _end(drill, why)
    else:
        drill.starts_at = now
        _save(drill, DrillState.RUNNING)


def _why_not(link: WanLink) -> str:
    """Return why a link must not be cut now; empty: it may."""
    pair, working = link.pair, _working(link.pair)
    if Drill.objects.filter(wan_link__pair=pair, state=DrillState.RUNNING).exists():
        return "another failover test of this site pair is running"
    if link not in working:
        return f"{link.link.name} is not up"
    if working == {link}:
        return f"{link.link.name} is the only working link: the site would be disconnected"
    gateways = map(at_work, (pair.gateway_a, pair.gateway_b))
    return next((f"{each} is offline" for each in gateways if each.status != DeviceStatus.ONLINE), "")


def _working(pair: SitePair) -> set[WanLink]:
    rows = WanLink.objects.filter(pair=pair).prefetch_related("states")
    return {row for row in rows if (state := worst_state(row.states.all())) and state.state in WORKING}


def _lock(pair_id: int) -> None:
    SitePair.objects.select_for_update(no_key=True).filter(pk=pair_id).exists()


def _end(drill: Drill, words: str) -> None:
    drill.words = words[:200]
    if drill.state == DrillState.RUNNING:
        drill.duration_s = min(
            drill.duration_s, math.ceil((timezone.now() - drill.starts_at).total_seconds())
        )
    _save(drill, DrillState.OVER if drill.state == DrillState.RUNNING else DrillState.CANCELLED)


def _save(drill: Drill, state: DrillState) -> None:
    drill.state, pair = state, drill.wan_link.pair
    drill.save(update_fields=["state", "words", "starts_at", "duration_s"] if drill.pk else None)
    with_standbys_mark([pair.gateway_a_id, pair.gateway_b_id])
    announce_drills(pair)

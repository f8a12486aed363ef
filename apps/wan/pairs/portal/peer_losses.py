"""Records when the gateways of a site pair receive no probes from each other; see ``history/engine/outages.py``."""

from collections import defaultdict
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Any, Final

from django.db import connection, transaction
from django.db.models import Q

from apps.wan.history.portal.minute_queries import minutes_sql
from apps.wan.history.portal.models import PeerLoss
from apps.wan.pairs.engine.pair_verdict import RECEIVING
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.reports import MAX_AT_S, moment_of
from nfvportal.portal.base.bulk_sql import rows_update
from nfvportal.portal.events.models import Event
from nfvportal.portal.fleet.southbound.sample_rows import number

SILENT, HEARING = "wan.all_silent", "wan.hearing_again"
FORWARDING, NOT_FORWARDING = "wan.peer_forwarding", "wan.peer_not_forwarding"
EVENTS: Final = (SILENT, HEARING, FORWARDING, NOT_FORWARDING)
# A gateway pings from the start of a silence. A later first report is that of an agent which has restarted.
FIRST_REPORT: Final = timedelta(seconds=30)
# A headquarters that loses its uplink notices that for all its branches within this time.
TOGETHER: Final = timedelta(seconds=10)
# A pair that has never worked is still being set up.
_PAIRS: Final = """
    SELECT n.device, n.name, p.id, p.name, d.site_id, p.gateway_a_id = n.device
    FROM unnest(%(devices)s::bigint[], %(names)s::text[]) AS n (device, name)
    JOIN wan_sitepair p ON p.name = n.name AND n.device IN (p.gateway_a_id, p.gateway_b_id)
    JOIN inventory_device d ON d.id = p.gateway_a_id
    WHERE EXISTS (
        SELECT FROM wan_wanlink w WHERE w.pair_id = p.id AND (
            EXISTS (SELECT FROM wan_linkstate WHERE wan_link_id = w.id AND state = ANY(%(receiving)s))
            OR (SELECT true FROM wan_linkhour WHERE wan_link_id = w.id AND heard_count > 0 LIMIT 1)
            OR (SELECT true FROM wan_linkminute WHERE wan_link_id = w.id AND rtt_ms_avg IS NOT NULL LIMIT 1)))
    ORDER BY p.id FOR NO KEY UPDATE OF p
"""
# A gateway that restarts never reports the end. Any later sign that probes pass will do.
_CLOSE: Final = """
    UPDATE wan_peerloss SET ended_at = sign.at, is_estimate = true FROM (
        SELECT o.id, least(
            (SELECT min(ended_at) FROM wan_peerloss
             WHERE pair_id = o.pair_id AND is_branch <> o.is_branch AND ended_at > o.began_at + interval '2 s'),
            (SELECT min(s.since) FROM wan_wanlink w JOIN wan_linkstate s ON s.wan_link_id = w.id
             WHERE w.pair_id = o.pair_id AND s.state = ANY(%(receiving)s) AND s.since > o.began_at + interval '2 s'),
            (SELECT min(l.at) FROM wan_wanlink w JOIN wan_linklatest l ON l.wan_link_id = w.id
             WHERE w.pair_id = o.pair_id AND l.rtt_ms IS NOT NULL AND l.at > o.began_at + interval '150 s'),
            CASE WHEN o.pair_id IS NULL THEN now() END
        ) AS at FROM wan_peerloss o WHERE o.ended_at IS NULL
    ) sign WHERE wan_peerloss.id = sign.id AND sign.at IS NOT NULL AND ended_at IS NULL
"""
# The branch is still connected to the portal, so its report of a working provider is current. Both must have
# lasted: when a provider returns, the agent can report that before its tunnels work again.
_EXCUSE: Final = """
    UPDATE wan_peerloss o SET is_excused = true FROM wan_sitepair p, inventory_device d
    WHERE o.ended_at IS NULL AND o.is_branch AND NOT o.is_excused AND p.id = o.pair_id AND d.id = p.gateway_a_id
      AND d.status = 'online' AND d.last_seen_at > greatest(o.began_at, d.status_since) + interval '25 s'
      AND EXISTS (SELECT FROM wan_uplink WHERE gateway_id = p.gateway_a_id AND report ->> 'state' = 'up'
                  AND (report ->> 'since_s')::float8 < date_part('epoch', d.last_seen_at) - 25
                  AND (report ->> 'at_s')::float8 > date_part('epoch', o.began_at))
"""
# Once its summaries have arrived, they show until when a branch that restarted had been running.
_TRIM: Final = f"""
    UPDATE wan_peerloss o SET is_estimate = false, ended_at = CASE WHEN o.is_branch THEN coalesce((
        SELECT max(minute) + interval '1 minute' FROM wan_wanlink w
        CROSS JOIN LATERAL ({minutes_sql("w.id", "date_trunc('minute', o.began_at)")}) m
        WHERE w.pair_id = o.pair_id AND minute < o.ended_at - interval '1 minute'
        HAVING max(minute) < o.ended_at - interval '3 minutes'
    ), o.ended_at) ELSE o.ended_at END
    WHERE o.is_estimate AND o.ended_at < now() - interval '15 minutes'
"""


@transaction.atomic
def losses_record(events: Sequence[Event]) -> set[int]:
    """Take ``EVENTS``, oldest first, before the states that follow them. Safe to repeat.

    Returns:
        The site pairs whose silent gateway has begun or ceased to count as forwarding.
    """
    pairs = _pairs_of(events)
    timed = [
        (pairs[key], event, _moment(event))
        for event in events
        if (key := (event.device_id, event.data.get("pair"))) in pairs
    ]
    if not timed:
        return set()
    recent = Q(ended_at=None) | Q(ended_at__gte=min(at for _, _, at in timed)) | Q(is_estimate=True)
    known = defaultdict[tuple[Any, bool], list[PeerLoss]](list)
    for row in PeerLoss.objects.filter(recent, pair__in={pair["pair_id"] for pair, _, _ in timed}):
        known[row.pair_id, row.is_branch].append(row)
    changed, begun_at = [], {}
    for pair, event, at in timed:
        rows = known[pair["pair_id"], pair["is_branch"]]
        last = max((row for row in rows if row.began_at <= at), key=lambda row: row.began_at, default=None)
        if event.type == HEARING:
            if last and (last.ended_at is None or last.is_estimate):
                last.ended_at, last.is_estimate = at, False
                changed.append(last)
        elif last and (last.ended_at is None or last.ended_at >= at):
            if _take_forwarding(last, event.type, at):
                changed.append(last)
        elif event.type == SILENT:
            rows.append(PeerLoss(**pair, began_at=at))
            if not pair["is_branch"]:
                begun_at[event.device_id or 0] = at
    stored = {row.pk: row for row in changed if row.pk}
    rows_update(list(stored.values()), ["ended_at", "is_estimate", "has_forwarded", "forwarded_until"])
    PeerLoss.objects.bulk_create([row for rows in known.values() for row in rows if row.pk is None])
    for gateway_id, at in begun_at.items():
        _excuse_if_shared(gateway_id, at)
    return {row.pair_id for row in changed if row.pair_id and row.ended_at is None}


def _take_forwarding(loss: PeerLoss, event: str, at: datetime) -> bool:
    """Follow an event during a loss, and return whether that changed it."""
    before = loss.has_forwarded, loss.forwarded_until
    is_early = at - loss.began_at < FIRST_REPORT
    if event == FORWARDING and is_early:
        loss.has_forwarded = True
    elif event == FORWARDING:
        if loss.forwarded_until and loss.forwarded_until < at < loss.forwarded_until + FIRST_REPORT:
            loss.forwarded_until = None
    # An agent that starts reports the silence again. Until its pings confirm it, the peer may be off.
    elif loss.has_forwarded and (event == NOT_FORWARDING or not is_early):
        loss.forwarded_until = loss.forwarded_until or at
    return before != (loss.has_forwarded, loss.forwarded_until)


def losses_settle() -> None:
    """End, excuse and shorten the losses about which other reports say more."""
    if not PeerLoss.objects.filter(Q(ended_at=None) | Q(is_estimate=True)).exists():
        return
    with connection.cursor() as cursor:
        cursor.execute(f"{_CLOSE}; {_EXCUSE}; {_TRIM}", {"receiving": list(RECEIVING)})


def _pairs_of(events: Sequence[Event]) -> dict[tuple[Any, Any], dict[str, Any]]:
    """Lock the pairs, and return their fields of a ``PeerLoss`` by gateway and name."""
    named = {(event.device_id, name) for event in events if isinstance(name := event.data.get("pair"), str)}
    given: dict[str, Any] = {
        "devices": [pk for pk, _ in named],
        "names": [name for _, name in named],
        "receiving": list(RECEIVING),
    }
    with connection.cursor() as cursor:
        cursor.execute(_PAIRS, given)
        fields = ("pair_id", "pair_name", "site_id", "is_branch")
        return {row[:2]: dict(zip(fields, row[2:], strict=True)) for row in cursor.fetchall()}


def _moment(event: Event) -> datetime:
    since_s: Any = event.data.get("since_s")
    return moment_of(
        since_s if event.type == SILENT and number(0, MAX_AT_S)(since_s) else event.at.timestamp()
    )


def _excuse_if_shared(gateway_id: int, at: datetime) -> None:
    """If a headquarters has just lost several branches and has none left, the fault is its own."""
    lost = PeerLoss.objects.filter(
        Q(ended_at=None) | Q(ended_at__gte=at),
        pair__gateway_b=gateway_id,
        is_branch=False,
        began_at__lte=at + TOGETHER,
    )
    left = SitePair.objects.filter(gateway_b=gateway_id).exclude(gateway_a__status="unknown")
    fresh = lost.filter(began_at__gte=at - TOGETHER)
    if not left.exclude(pk__in=lost.values("pair")).exists() and fresh.values("pair").distinct().count() > 1:
        fresh.update(is_excused=True)

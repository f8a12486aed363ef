"""Failovers: what gateways report, merged into one event per failure, with what it cost."""

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple

from django.db import transaction
from django.db.models import Q, QuerySet
from django.utils import timezone

from apps.wan.engine.failover_cost import failover_cost
from apps.wan.engine.pair_verdict import WORKING
from apps.wan.mapping import merged_direction, worst_state
from apps.wan.models import FailoverEvent, LinkState, WanLink
from apps.wan.selectors import ARRIVALS, arrivals_of, failover_list, is_drilled, traffic_bins, wan_link_list
from apps.wan.services.announcements import announce_failover, announce_failover_facts, announce_links
from apps.wan.services.reports import FAILED, RESTORED, known_links, link_states_of, links_of, report_of
from nfvportal.celery import app
from nfvportal.events.models import Event
from nfvportal.inventory.models import Device

COST_WINDOW_S = 2.0
COST_DELAY_S = 2.8
BEFORE_S = 2.0
STEADY_SHARE = 0.9
# The first gateway to send its bins may have received only acknowledgements. A large headquarters sends none.
OTHER_GATEWAY_WITHIN = timedelta(seconds=10)
FAULT_WITHIN = timedelta(seconds=5)
MERGE_WITHIN = timedelta(seconds=5)
# A silence is a pause before it is a failure. Both date from its start, apart from rounding.
SAME_SILENCE = timedelta(seconds=0.1)
# A device's clock may be off by so much before the portal corrects what it tells.
CLOCK_SLACK = timedelta(seconds=1)
# Share of a link's rate that reaches the application over Multipath TCP: 1428 of 1514 bytes of a full frame
# (14 Ethernet, 20 IP, 32 TCP with timestamps, 20 DSS).
PAYLOAD_SHARE = 1428 / 1514


class LinkWord(NamedTuple):
    """What a gateway says of a link."""

    state: str
    direction: str
    since: datetime

    def replaces(self, known: LinkState) -> bool:
        """Whether it says something else than what is known, and is not older."""
        if {self.state, known.state} == {"down", "pausing"} and abs(self.since - known.since) < SAME_SILENCE:
            return self.state == "down"
        is_older = self.since < known.since <= timezone.now()
        return not is_older and (known.state, known.direction) != (self.state, self.direction)


def failover_record(*, event: Event) -> FailoverEvent | None:
    """Record that a gateway rerouted around a link; the second gateway's report joins the first's.

    Returns ``None`` for a link that does not end at this gateway. Recording the same report twice changes nothing.
    """
    data = report_of(FAILED, event)
    row = links_of(event.device_id, [data["link"]]).get(data["link"]) if data else None
    if data is None or row is None or event.device_id is None:
        return None
    with transaction.atomic():
        detected_at = moment_of(data["detected_at_s"])
        told = LinkWord("down", data["direction"], detected_at)
        _states_set(event.device_id, {row.pk: told})
        failover = _failover_with_report(row, event.device_name, data)
        row = wan_link_list().get(pk=row.pk)
        # The restore may have been recorded first: tasks of a busy moment overtake each other.
        closed = _close_failover(row)
        failover = closed if closed == failover else failover
        announce_failover(row, failover, data.get("map"))
        transaction.on_commit(lambda: _measure_later(failover.pk), robust=True)
    return failover


def _failover_with_report(row: WanLink, device_name: str, data: Mapping[str, Any]) -> FailoverEvent:
    """Return the failover that a report belongs to, with the report in it; the caller has locked the link's row."""
    report = {
        name: data[name] for name in ("direction", "detected_at_s", "detection_ms", "action_ms", "moves")
    }
    detected_at = moment_of(data["detected_at_s"])
    fields = {
        "direction": data["direction"],
        "last_heard_at": moment_of(data["last_heard_at_s"]),
        "detected_at": detected_at,
        "acted_at": moment_of(data["acted_at_s"]),
        "detection_ms": data["detection_ms"],
        "action_ms": data["action_ms"],
        "moves": data["moves"],
    }
    known = failover_list().select_for_update(of=("self",)).filter(wan_link=row)
    if told := known.filter(
        reports__contains={device_name: {"detected_at_s": data["detected_at_s"]}}
    ).first():
        return told
    failover = _failover_of_moment(known, detected_at)
    if failover is None:
        # A report that waited at the agent while the link failed again tells of a failure that is over.
        later = known.filter(detected_at__gt=detected_at).order_by("detected_at").first()
        fields["restored_at"] = later.detected_at if later else None
        fields["is_drill"] = is_drilled(row, detected_at)
        failover = FailoverEvent.objects.create(wan_link=row, reports={device_name: report}, **fields)
    else:
        failover.reports = {**failover.reports, device_name: report}
        if detected_at < failover.detected_at:
            for name, value in fields.items():
                setattr(failover, name, value)
        failover.direction = merged_direction(failover.reports)
        if not failover.moves:
            failover.moves = data["moves"]
        failover.save(update_fields=["reports", *fields])
    newest = known.order_by("-detected_at").first()
    if newest is not None and newest.restored_at is not None:
        # Closed again at once unless a gateway still calls the link down.
        newest.restored_at = None
        newest.save(update_fields=["restored_at"])
    return newest if newest == failover else failover


def _failover_of_moment(known: QuerySet[FailoverEvent], detected_at: datetime) -> FailoverEvent | None:
    """Return the failover that was going on when a gateway noticed, or that began within ``MERGE_WITHIN`` after it.

    The earliest of them: taking a later one would make it begin before the earlier one ended.
    """
    is_going_on = Q(restored_at=None) | Q(restored_at__gt=detected_at)
    return (
        known.filter(is_going_on, detected_at__lte=detected_at + MERGE_WITHIN).order_by("detected_at").first()
    )


def restore_record(*, event: Event) -> WanLink | None:
    """Record that a gateway trusts a link again; the failover ends when both do. Return the gateway's link."""
    data = report_of(RESTORED, event)
    row = links_of(event.device_id, [data["link"]]).get(data["link"]) if data else None
    if data is None or row is None or event.device_id is None:
        return None
    with transaction.atomic():
        _states_set(event.device_id, {row.pk: LinkWord("up", "", moment_of(data["up_at_s"]))})
        row = wan_link_list().get(pk=row.pk)
        announce_links({row: _close_failover(row)}, data.get("map"))
    return row


def _close_failover(row: WanLink) -> FailoverEvent | None:
    """End the link's open failover at the moment since when every gateway trusts it; ``None``: there is none to end."""
    states = list(row.states.all())
    if not states or any(state.state not in WORKING for state in states):
        return None
    failover = failover_list().select_for_update(of=("self",)).filter(wan_link=row, restored_at=None).first()
    if failover is not None:
        failover.restored_at = max(failover.detected_at, *(state.since for state in states))
        # A link that does not come back after its drill has failed.
        failover.is_drill = failover.is_drill and is_drilled(row, failover.restored_at, is_returning=True)
        failover.save(update_fields=["restored_at", "is_drill"])
    return failover


def _states_set(device_id: int, words: Mapping[int, LinkWord]) -> list[int]:
    """Store what a gateway says of links, by number, unless it said something newer; return those that changed.

    Locks the links' rows until the transaction ends: whatever follows from a state is written by one task at a time.
    """
    locked = list(
        WanLink.objects.select_for_update().filter(pk__in=words).order_by("pk").values_list("pk", flat=True)
    )
    known = {row.wan_link_id: row for row in LinkState.objects.filter(wan_link__in=locked, device=device_id)}
    changed = [pk for pk in locked if pk not in known or words[pk].replaces(known[pk])]
    LinkState.objects.bulk_create(
        [LinkState(wan_link_id=pk, device_id=device_id, **words[pk]._asdict()) for pk in changed],
        update_conflicts=True,
        unique_fields=("wan_link", "device"),
        update_fields=(*LinkWord._fields, "updated_at"),
    )
    return changed


def states_take(*, device_id: int, words: Mapping[str, LinkWord]) -> set[int]:
    """Take over what a gateway says of links, by name; return the site pairs where anything changed.

    Complexity: a constant number of queries, and two for each failover that is still open.
    """
    known = known_links(device_id)
    news = {
        link.id: word
        for name, word in words.items()
        if (link := known.get(name)) and (link.state, link.direction) != (word.state, word.direction)
    }
    if not news:
        return set()
    with transaction.atomic():
        rows = list(wan_link_list().filter(pk__in=_states_set(device_id, news)))
        failing = set(
            FailoverEvent.objects.filter(wan_link__in=rows, restored_at=None).values_list(
                "wan_link", flat=True
            )
        )
        announce_links({row: _close_failover(row) if row.pk in failing else None for row in rows})
    return {row.pair_id for row in rows}


def states_reconcile(*, event: Event) -> set[int]:
    """Take over a gateway's whole state, as it tells it on every connect; return the site pairs that changed."""
    words = {
        told["name"]: LinkWord(told["state"], told["direction"], moment_of(told["since_s"]))
        for told in link_states_of(event)
    }
    return states_take(device_id=event.device_id, words=words) if event.device_id else set()


def sizes_take(*, event: Event) -> None:
    """Take over how large packets may be on their way from a gateway."""
    sizes = {told["name"]: told.get("mtu_bytes") for told in link_states_of(event)}
    states = LinkState.objects.filter(device=event.device_id)
    changed = []
    for link_id, name, mtu_bytes in states.values_list("wan_link", "wan_link__link__name", "mtu_bytes"):
        if sizes.get(name, mtu_bytes) != mtu_bytes:
            states.filter(wan_link=link_id).update(mtu_bytes=sizes[name])
            changed.append(link_id)
    announce_links(dict.fromkeys(wan_link_list().filter(pk__in=changed)))


def failover_measure(*, failover_id: int) -> bool:
    """Write what a failover cost the traffic; ``False`` while bins are still expected.

    Hosts that count what they receive know it best; where none does, gateways tell what arrived at their links.
    """
    failover = failover_list().filter(pk=failover_id).first()
    if failover is None:
        return True
    failover.fault_at = _fault_before(failover)
    cut_at = failover.fault_at or failover.last_heard_at
    start, end = cut_at - timedelta(seconds=BEFORE_S), cut_at + timedelta(seconds=COST_WINDOW_S)
    pair = failover.wan_link.pair
    counting = Device.objects.filter(site__in=(pair.gateway_a.site_id, pair.gateway_b.site_id))
    flows = traffic_bins(start, end + timedelta(milliseconds=50), counting.values_list("pk", flat=True))
    hosts = {name: bins for name, bins in flows.items() if not name.startswith(ARRIVALS)}
    link = arrivals_of(failover.wan_link.link.name)
    gateways = {name: bins for name, bins in flows.items() if name.startswith(link)}
    is_one_missing = len(gateways) < 2 and timezone.now() - cut_at < OTHER_GATEWAY_WITHIN
    if not hosts and (not gateways or is_one_missing):
        return False
    # The flow that carried most before the cut tells the cost; small ones cannot fill the links.
    bins = max(
        (hosts or gateways).values(),
        key=lambda rows: sum(size for at_s, size in rows if at_s < cut_at.timestamp()),
    )
    if bins[-1][0] < end.timestamp() - 0.2:
        return False
    before = [size for at_s, size in bins if at_s < cut_at.timestamp()]
    owed_bps = min(8 * sum(before) / BEFORE_S, _surviving_bps(failover))
    # Gaps in what was never steady say nothing of the failover.
    is_steady = bool(hosts) or sum(map(bool, before)) >= STEADY_SHARE * len(before)
    if owed_bps > 0 and is_steady:
        cost = failover_cost(
            [at_s for at_s, _ in bins],
            [size for _, size in bins],
            cut_at.timestamp(),
            owed_bps,
            COST_WINDOW_S,
        )
        failover.stall_ms, failover.lost_ms, failover.transport_ms = (
            cost.stall_ms,
            cost.lost_ms,
            cost.transport_ms,
        )
        failover.counted_by = "hosts" if hosts else "gateways"
    failover.save(update_fields=["stall_ms", "lost_ms", "transport_ms", "counted_by", "fault_at"])
    announce_failover_facts(failover)
    return True


def _fault_before(failover: FailoverEvent) -> datetime | None:
    """Return when the lab broke the link, when that is what this failover answers."""
    detected_at = failover.detected_at
    started = Event.objects.filter(type="lab.fault_started", subject=failover.wan_link.link.name)
    window = (detected_at - FAULT_WITHIN, detected_at + CLOCK_SLACK)
    moments = started.filter(at__range=window).values_list("at", flat=True)
    return min(moments, key=lambda at: (at > detected_at, abs(detected_at - at)), default=None)


def _surviving_bps(failover: FailoverEvent) -> float:
    """Return the payload rate of the pair's other links that are not down."""
    others = wan_link_list().filter(pair=failover.wan_link.pair).exclude(pk=failover.wan_link_id)
    alive = [
        row for row in others if (state := worst_state(row.states.all())) is None or state.state in WORKING
    ]
    return sum(row.link.capacity_bps for row in alive) * PAYLOAD_SHARE


def _measure_later(failover_id: int) -> None:
    kwargs = {"failover_id": failover_id}
    app.send_task("wan.measure_cost", kwargs=kwargs, queue="telemetry", countdown=COST_DELAY_S, retry=False)


def moment_of(at_s: float) -> datetime:
    """Return when something was that a gateway tells of: not after now, or all that follows would count as older."""
    return min(datetime.fromtimestamp(at_s, UTC), timezone.now())

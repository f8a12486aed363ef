"""Works out what each failover cost the traffic, once the receivers have sent their counts."""

import time
from datetime import datetime, timedelta

from django.utils import timezone

from apps.wan.pairs.engine.failover_cost import failover_cost
from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.pairs.portal.announcements import announce_failover_facts
from apps.wan.pairs.portal.mapping import worst_state
from apps.wan.pairs.portal.models import FailoverEvent
from apps.wan.pairs.portal.selectors import ARRIVALS, arrivals_of, failover_list, traffic_bins, wan_link_list
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.jobs.each import for_each

COST_WINDOW_S = 2.0
BEFORE_S = 2.0
STEADY_SHARE = 0.9
# The first gateway to send its bins may have received only acknowledgements. A large headquarters sends none.
OTHER_GATEWAY_WITHIN = timedelta(seconds=10)
FAULT_WITHIN = timedelta(seconds=5)
# A device's clock may be off by so much before the portal corrects what it tells.
CLOCK_SLACK = timedelta(seconds=1)
# Share of a link's rate that reaches the application over Multipath TCP: 1428 of 1514 bytes of a full frame
# (14 Ethernet, 20 IP, 32 TCP with timestamps, 20 DSS).
PAYLOAD_SHARE = 1428 / 1514
AGAIN_AFTER, GIVE_UP_AFTER = timedelta(seconds=1), timedelta(seconds=60)
BUDGET_S, PER_RUN = 0.4, 200


def costs_measure() -> None:
    """Measure the failovers that are due, for a limited time. Some devices never send counts."""
    now, until_s = timezone.now(), time.monotonic() + BUDGET_S

    def measure(row: FailoverEvent) -> None:
        if time.monotonic() < until_s:
            rows = FailoverEvent.objects.filter(pk=row.pk)
            rows.update(cost_due_at=None)  # first, so that an error is not repeated
            if not failover_measure(failover_id=row.pk) and now - row.detected_at < GIVE_UP_AFTER:
                rows.update(cost_due_at=now + AGAIN_AFTER)

    due = FailoverEvent.objects.filter(cost_due_at__lte=now).order_by("cost_due_at").only("detected_at")
    for_each(due[:PER_RUN], measure, task="wan.measure_costs")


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

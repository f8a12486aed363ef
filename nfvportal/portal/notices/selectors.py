"""Reads of notices."""

import time
from collections import Counter
from collections.abc import Iterator

from prometheus_client.core import GaugeMetricFamily, Metric

from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.selectors import alarm_list
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.notices.models import Notice

LOOKS_EVERY_S = 0.2


def notice_state(notice: Notice) -> str:
    """Return in words what became of a message."""
    if notice.sent_at is not None:
        return f"delivered at {notice.sent_at:%H:%M:%S} UTC"
    trouble = f" (failed attempts: {notice.failure_count}): {notice.error}" if notice.error else ""
    return ("pending" if notice.retry_at else "failed") + trouble


def notice_wait(notice: Notice, within_s: float = 40.0) -> str:
    """Return why a message was not taken, empty when it was. Outside of transactions only."""
    deadline_s = time.monotonic() + within_s
    while time.monotonic() < deadline_s:
        notice.refresh_from_db(fields=["sent_at", "retry_at", "error"])
        if notice.sent_at is not None or notice.retry_at is None:
            return notice.error
        time.sleep(LOOKS_EVERY_S)
    return f"no result within {within_s:.0f} s; check that the notification worker is running"


def alarm_metrics() -> Iterator[Metric]:
    """Return open alarms and waiting messages for Prometheus."""
    alarms = GaugeMetricFamily("nfvportal_alarms_open", "Open alarms", labels=("kind", "severity", "site"))
    sites = dict(Site.objects.values_list("pk", "name"))
    rows = Counter(alarm_list(state="open").order_by().values_list("kind", "site_id"))
    for (kind, site_id), count in rows.items():
        alarms.add_metric((kind, KINDS[kind].severity, sites.get(site_id or 0, "")), count)
    yield alarms
    yield GaugeMetricFamily(
        "nfvportal_notices_waiting",
        "Notifications that are waiting for delivery",
        Notice.objects.filter(retry_at__isnull=False).count(),
    )

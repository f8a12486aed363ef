"""Stores what switches report about fallback routing, and raises its alarm."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from django.core.cache import cache

from apps.cluster.engine.routes.values import LINKS_MAX
from apps.cluster.models import Protection
from apps.cluster.services.clusters import clusters_announce
from apps.cluster.specs.fallback import REPORT_LISTS, fallback_status, report_key
from nfvportal.common.checks import list_of, object_of, text_of, whole_of
from nfvportal.portal.alarms.services import alarm_clear, alarm_report

FRESH_S: Final = 16  # three reports
ALARM: Final = "cluster.fallback_blocked"


def switch_reports_store(*, device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """Store a switch's reports, for the clusters that it protects.

    Raises:
        InvalidInputError: a report is malformed.
    """
    reports = {
        whole_of("cluster", number, 1, 2**63 - 1): _report_of(report)
        for number, report in zip(columns.get("cluster", ()), columns.get("fallback", ()), strict=False)
    }
    protections = Protection.objects.filter(cluster__in=reports, specs__has_key=str(device_id))
    for protection in protections.defer("specs"):
        key, report = report_key(protection, device_id), reports[protection.cluster_id]
        is_changed = cache.get(key) != report
        cache.set(key, report, FRESH_S)
        if is_changed:
            clusters_announce()
        _alarm_update(protection, device_id)


def _report_of(value: object) -> dict[str, Any]:
    row = object_of("fallback", value)
    names = {
        key: [text_of(key, name, 500) for name in list_of(key, row.get(key), 0, LINKS_MAX)]
        for key in REPORT_LISTS
    }
    return {**names, "error": text_of("error", row.get("error"), 500)}


def _alarm_update(protection: Protection, device_id: int) -> None:
    key = f"device:{device_id}/{protection.cluster_id}"
    for switch in fallback_status(protection).switches:
        if switch.device and switch.device.pk == device_id and switch.state == "blocked":
            data = {"cluster": protection.cluster_id}
            alarm_report(
                kind=ALARM, key=key, subject=switch.name, words=switch.problem, data=data, device_id=device_id
            )
            return
    alarm_clear(kind=ALARM, key=key)

"""Reads of troubleshooting results."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final

from django.utils import timezone

from apps.wan.diagnostics.engine.diagnosis import CHECKS, STATUSES
from apps.wan.diagnostics.portal.models import Diagnosis, GatewayHealth
from apps.wan.pairs.portal.mapping import at_work
from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.accounts.access import AnyUser, sites_of
from nfvportal.portal.inventory.models import Device, DeviceStatus

TIMEOUT: Final = timedelta(seconds=60)
# State of a gateway's run -> its badge and label.
BADGES: Final = {
    "not_run": ("idle", "not run"),
    "running": ("running", "running"),
    "finished": ("ok", "no faults"),
    "timed_out": ("warning", "no response"),
    "offline": ("offline", "offline"),
    "unsupported": ("warning", "agent too old"),
}
RUN_STATES: Final = tuple(BADGES)
Findings = Mapping[tuple[int, str], Sequence[Mapping[str, Any]]]


@dataclass(frozen=True, slots=True)
class GatewayRun:
    """The latest run on one gateway. ``results`` are sorted worst first."""

    gateway: Device
    is_branch: bool
    state: str
    host: str = ""
    requested_by: str = ""
    requested_at: datetime | None = None
    finished_at: datetime | None = None
    results: Sequence[Mapping[str, Any]] = ()

    @property
    def badge(self) -> tuple[str, str]:
        """The colour and label of its state."""
        for status, noun in (("failed", "fault"), ("warning", "warning")):
            count = sum(result["status"] == status for result in self.results)
            if count and self.state == "finished":
                return status, f"{count} {noun}{'s' if count > 1 else ''}"
        return BADGES[self.state]


def gateway_runs(pair: SitePair, user: AnyUser) -> list[GatewayRun]:
    """Return the runs on those active gateways of a pair that are at the user's sites."""
    sites = sites_of(user)
    return [
        gateway_run(end, pair)
        for end in (pair.gateway_a, pair.gateway_b)
        if sites is None or end.site_id in sites
    ]


def gateway_run(end: Device, pair: SitePair | None = None) -> GatewayRun:
    """Return the run on a gateway or on its active standby: for a pair, or for its own site."""
    gateway = at_work(end)
    row = Diagnosis.objects.filter(pair=pair, device=gateway).first()
    known = gateway, pair is not None and end == pair.gateway_a, _state(gateway, row)
    if row is None:
        return GatewayRun(*known)
    results = [
        {**each, "label": CHECKS[each["check"]], "fix_parts": each["fix"].split("`")} for each in row.results
    ]
    results.sort(key=lambda each: (STATUSES.index(each["status"]), list(CHECKS).index(each["check"])))
    return GatewayRun(
        *known, row.settings["host"], row.requested_by, row.requested_at, row.finished_at, results
    )


def _state(gateway: Device, row: Diagnosis | None) -> str:
    if gateway.status != DeviceStatus.ONLINE:
        return "offline"
    if GatewayHealth.objects.filter(device=gateway, has_checks=False).exists():
        return "unsupported"
    if row is None:
        return "not_run"
    if row.finished_at:
        return "finished"
    return "running" if timezone.now() - row.requested_at < TIMEOUT else "timed_out"


def findings_of(pairs: Iterable[SitePair]) -> Findings:
    """Return (device ID, link name) -> what the periodic checks of the pairs' active gateways found. One query."""
    gateways = {at_work(end).pk for pair in pairs for end in (pair.gateway_a, pair.gateway_b)}
    found = defaultdict(list)
    for health in GatewayHealth.objects.filter(device__in=gateways).exclude(findings=[]):
        for finding in health.findings:
            for link in finding["links"]:
                found[health.pk, link].append(finding)
    return found

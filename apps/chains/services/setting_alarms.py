"""Alarms for stored settings that a gateway's networks contradict."""

from collections.abc import Iterator
from typing import Final

from django.db.models import QuerySet

from apps.chains.coverage import bridging_conflict
from apps.chains.mapping import rule_of
from apps.chains.models import AttachmentMode, AttachmentPoint, Deployment
from apps.chains.services.alarms import key_of
from apps.chains.specs import CLASSIFIER_ROLE
from nfvportal.alarms.models import Alarm
from nfvportal.alarms.services import alarm_clear, alarm_report

RUNS_ROUTED, NETWORK_MISSING = KINDS = "chains.runs_routed", "chains.network_missing"
TRANSPARENT: Final = AttachmentPoint.objects.filter(
    mode=AttachmentMode.TRANSPARENT, device__roles__contains=[CLASSIFIER_ROLE]
)


def matching_by_name() -> QuerySet[Deployment]:
    """Return the live deployments whose match names networks."""
    rows = Deployment.objects.filter(is_active=True, plan__content__match__has_key="networks")
    return rows.select_related("chain__managed", "plan")


def settings_check() -> None:
    """Report the causes that last, and clear the others."""
    lasting = {*_report_modes(), *_report_networks()}
    for kind, key in Alarm.objects.filter(kind__in=KINDS, lasts=True).values_list("kind", "key"):
        if (kind, key) not in lasting:
            alarm_clear(kind=kind, key=key)


def _report_modes() -> Iterator[tuple[str, str]]:
    for point in TRANSPARENT.select_related("device"):
        if use := bridging_conflict(point):
            device, key = point.device, f"device:{point.device_id}"
            words = f"{use.port} {use.purpose}, and must not be bridged. Set the attachment point's mode to routed."
            alarm_report(kind=RUNS_ROUTED, key=key, subject=device.name, words=words, site_id=device.site_id)
            yield RUNS_ROUTED, key


def _report_networks() -> Iterator[tuple[str, str]]:
    for row in matching_by_name():
        if missing := rule_of(row.chain, row.plan).missing_networks:
            name, key = row.chain.name, key_of(row.chain)
            words = f"Its attachment point has no network {', '.join(missing)}. Correct the match, and apply the chain."
            alarm_report(kind=NETWORK_MISSING, key=key, subject=name, words=words, data={"chain": name})
            yield NETWORK_MISSING, key

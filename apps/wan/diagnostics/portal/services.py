"""Requests troubleshooting checks from gateways, and stores what they report."""

import re
from collections.abc import Sequence
from typing import Any, Final

from django.db import transaction
from django.utils import timezone

from apps.wan.diagnostics.engine.diagnosis import CHECKS, MAX_RESULTS, STATUSES, address_of, parse_host
from apps.wan.diagnostics.portal.models import Diagnosis, GatewayHealth
from apps.wan.diagnostics.portal.selectors import gateway_run, gateway_runs
from apps.wan.formats.pair_spec import MAX_LISTED
from apps.wan.pairs.portal.models import SitePair, TunnelEnd, WanLink
from apps.wan.pairs.portal.reports import listed_rows
from apps.wan.shared.portal.rows import NAME
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.base.bulk_sql import rows_lock, rows_update
from nfvportal.portal.demo.services import lab_links
from nfvportal.portal.events.models import Event
from nfvportal.portal.fleet.southbound.sample_rows import Batch, count, text
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.models import Device

_sentences = text(re.compile(".{0,2000}", re.DOTALL))
RESULT: Final = Batch(
    "result",
    {
        "check": text(re.compile("|".join(CHECKS))),
        "status": text(re.compile("|".join(STATUSES))),
        "message": _sentences,
        "fix": _sentences,
        "links": lambda value: isinstance(value, list) and all(map(text(NAME), value)),
    },
    {},
)
RUN: Final = Batch("diagnosis", {"id": count(1, 2**53)}, {})
# Check -> the alarm of the gateway that its findings raise.
DEVICE_ALARMS: Final = {
    "conntrack": "wan.conntrack_full",
    "lan": "wan.lan_fault",
    "resolver": "wan.name_server_down",
}
FINDINGS_NAMED: Final = 3
UNAVAILABLE: Final = {"offline": "is offline", "unsupported": "needs an agent update"}


def diagnosis_start(*, subject: SitePair | Device, host: str, user: AnyUser) -> None:
    """Run all checks on a gateway, or on those of a pair that are at the user's sites.

    A gateway that cannot run them keeps its last results.

    Raises:
        InvalidInputError: the host is invalid, or no gateway can run the checks.
    """
    host, pair = parse_host("host", host), subject if isinstance(subject, SitePair) else None
    runs = gateway_runs(subject, user) if isinstance(subject, SitePair) else [gateway_run(subject)]
    ready = [run for run in runs if run.state not in UNAVAILABLE]
    if not ready:
        reasons = ", and ".join(f"{run.gateway.name} {UNAVAILABLE[run.state]}" for run in runs)
        raise InvalidInputError("", f"The checks cannot run: {reasons}")
    with transaction.atomic():
        type(subject).objects.select_for_update(no_key=True).filter(pk=subject.pk).exists()
        for run in ready:
            Diagnosis.objects.filter(pair=pair, device=run.gateway).delete()
            Diagnosis.objects.create(
                pair=pair,
                device=run.gateway,
                settings={"host": host, **(_surroundings(pair, is_branch=run.is_branch) if pair else {})},
                requested_by=str(user),
                requested_at=timezone.now(),
            )
        devices_mark([run.gateway.pk for run in ready])
        audit_record(
            actor=user, action="wan.troubleshoot", subject=subject.name, before=None, after={"host": host}
        )


def _surroundings(pair: SitePair, *, is_branch: bool) -> dict[str, Any]:
    """Return what the checks need and only the portal knows."""
    ends = TunnelEnd.objects.filter(
        wan_link__pair=pair, device=pair.gateway_b if is_branch else pair.gateway_a
    )
    prefixes = [row.prefix for row in pair.subnets.all()] if is_branch else pair.remote_prefixes
    endpoints = ends.values_list("wan_link__link__name", "endpoint")
    return {
        "is_lab": pair.links.filter(link__name__in=lab_links(), link__tunnel_port=None).exists(),
        "lan_prefixes": prefixes[:MAX_LISTED],
        "outside": {link: address_of(endpoint) for link, endpoint in endpoints},
    }


@transaction.atomic
def checks_record(events: Sequence[Event]) -> set[int]:
    """Store the results in the states of existing gateways; return the IDs of the site pairs whose findings changed."""
    rows, names = (
        rows_lock(GatewayHealth.objects.all(), {event.device_id or 0 for event in events}),
        set[str](),
    )
    for event in events:
        for run in listed_rows(RUN, event.data.get("diagnoses")):
            pending = Diagnosis.objects.filter(pk=run["id"], device=event.device_id, finished_at=None)
            if pending.update(results=_results(run.get("results")), finished_at=timezone.now()):
                devices_mark([event.device_id])
        if event.pk < (row := rows[event.device_id or 0]).event_number:
            continue
        before, health = row.findings, event.data.get("health")
        reported = health.get("findings") if isinstance(health, dict) else []
        row.findings = before if reported is None else _results(reported)  # None: the agent has just started
        row.event_number, row.has_checks = event.pk, health is not None
        changed = [each for each in (*before, *row.findings) if (each in before) != (each in row.findings)]
        for check in DEVICE_ALARMS.keys() & {each["check"] for each in changed}:
            _alarm_compare(row, check)
        names.update(name for each in changed for name in each["links"])
    rows_update(rows.values(), ["findings", "event_number", "has_checks"])
    return set(WanLink.objects.filter(link__name__in=names).values_list("pair", flat=True))


def _alarm_compare(health: GatewayHealth, check: str) -> None:
    device, key = health.device, f"device:{health.pk}"
    found = [f"{each['message']} {each['fix']}" for each in health.findings if each["check"] == check]
    if not found:
        alarm_clear(kind=DEVICE_ALARMS[check], key=key)
        return
    words = f"{device.name}: {' '.join(found[:FINDINGS_NAMED])}".replace("`", "")
    alarm_report(
        kind=DEVICE_ALARMS[check],
        key=key,
        subject=device.name,
        words=words,
        device_id=device.pk,
        site_id=device.site_id,
    )


def _results(value: object) -> list[dict[str, Any]]:
    return [{name: row[name] for name in RESULT.required} for row in listed_rows(RESULT, value)[:MAX_RESULTS]]

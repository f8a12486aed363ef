"""Stores what a server reports about its running NFs, and keeps the alarms about them."""

from collections.abc import Mapping
from typing import Any, Final

from django.db import transaction

from apps.chains.formats.device_spec import INSTANCES_MAX
from apps.chains.models import Chain, ServerReport
from apps.chains.selectors.ownership import own_instances
from apps.chains.services.alarms import key_of
from apps.chains.specs import SERVER_ROLE
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device

APPLIANCE_DOWN: Final = "chains.appliance_down"
# The message in a report -> its alarm.
ALARMS: Final = {
    "rules": "chains.rules_skipped",
    "update": "chains.update_failed",
    "down": APPLIANCE_DOWN,
    "degraded": "chains.appliance_degraded",
    "table": "chains.table_filling",
    "backends": "chains.backend_down",
    "all_backends": "chains.all_backends_down",
    "export": "chains.export_failed",
}
_TEXTS: Final = ("type", "source", "rules", "update", "table", "backends", "all_backends", "export")


@transaction.atomic
def nf_health_record(*, event: Event) -> None:
    """Follow a server's newest report. An NF that is starting keeps its alarms."""
    device = Device.objects.filter(pk=event.device_id or 0).first()
    if device is None or SERVER_ROLE not in device.all_roles:
        return
    report, _ = ServerReport.objects.select_for_update().get_or_create(device=device)
    reported = Event.objects.filter(type=event.type, device_id=device.pk).latest("id").data.get("nfs")
    if not isinstance(reported, dict):
        return
    own = own_instances(device.principal(SERVER_ROLE).pk, reported)
    report.nfs = {name: _row(nf) for name, nf in reported.items() if name in own and isinstance(nf, dict)}
    report.save(update_fields=["nfs"])
    chains = Chain.objects.filter(deployments__is_installed=True)
    lasting = set()
    for chain in chains.filter(name__in={instance.partition("/")[0] for instance in report.nfs}).distinct():
        for instance, nf in report.nfs.items():
            if instance.startswith(f"{chain.name}/"):
                lasting |= _report_alarms(chain, instance.rpartition("/")[2], device, nf)
    alarms = Alarm.objects.filter(kind__in=ALARMS.values(), device_id=device.pk, lasts=True)
    for kind, key in set(alarms.values_list("kind", "key")) - lasting:
        alarm_clear(kind=kind, key=key)


def _row(nf: Mapping[str, Any]) -> dict[str, Any]:
    texts = {name: str(nf[name])[:1000] for name in _TEXTS if name in nf}
    row = {"type": "", "source": "", **texts, "is_mostly_skipped": nf.get("is_mostly_skipped") is True}
    if "is_idle" in nf:
        row["is_idle"] = nf["is_idle"] is True
    appliance = nf.get("appliance")
    has_instances = isinstance(appliance, dict) and isinstance(appliance.get("instances"), dict)
    return row | _appliance_fields(nf["appliance"]) if has_instances else row


def _appliance_fields(said: Mapping[str, Any]) -> dict[str, Any]:
    """Return an appliance's state, and the messages ``down`` and ``degraded`` once it has been probed."""
    listed = list(said["instances"].items())[:INSTANCES_MAX]
    instances = {name[:64]: None if problem is None else str(problem)[:300] for name, problem in listed}
    active = str(said.get("active", ""))[:64]
    causes = "; ".join(f"{name}: {problem}" for name, problem in instances.items() if problem)
    effect = "Traffic passes without it" if said.get("is_bypassed") else "The chain's traffic is blocked"
    said_in_use = said["in_use"] if isinstance(said.get("in_use"), list) else [active]
    in_use = [name for name in instances if name in said_in_use]
    fields: dict[str, Any] = {"appliance": {"active": active, "in_use": in_use, "instances": instances}}
    if instances.get(active, "") is not None:
        fields["down"] = "" if active else f"has failed ({causes}). {effect}"
        fields["degraded"] = (
            f"runs on {', '.join(in_use) or active}; an instance has failed ({causes})"
            if active and causes
            else ""
        )
    return fields


def _report_alarms(chain: Chain, name: str, device: Device, nf: Mapping[str, Any]) -> set[tuple[str, str]]:
    """Report an NF's alarms; return the kinds and keys that must not be cleared."""
    key = f"{key_of(chain)}/{name[:70]}:{device.pk}"
    for field, kind in ALARMS.items():
        if nf.get(field):
            message = f"{name} on {device.name} {nf[field].rstrip('.')}."
            data = {"chain": chain.name}
            alarm_report(
                kind=kind, key=key, subject=chain.name, words=message, data=data, device_id=device.pk
            )
    return {(kind, key) for field, kind in ALARMS.items() if nf.get(field) != ""}

"""The classifiers, servers and switches of chains, and whether each is ready for a deployment."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from django.db.models import Q, QuerySet

from apps.chains.models import AttachmentPoint
from apps.chains.specs import CLASSIFIER_ROLE, FABRIC, SERVER_ROLE, SWITCH_ROLE, attachment_of, is_combined
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.answers import Answer, AnswerWord, answers_of
from nfvportal.portal.inventory.models import Device, DeviceStatus
from nfvportal.portal.inventory.standby import active_ids

ROLE_TITLES: Final = {
    CLASSIFIER_ROLE: "Classifier",
    SERVER_ROLE: "Chain server",
    SWITCH_ROLE: "Fabric switch",
}
BYPASSING: Final = "the forwarder does not respond, so traffic passes unfiltered"


@dataclass(frozen=True, slots=True)
class ChainDevice:
    """A device in one role. ``state`` styles the badge ``status``; ``detail`` is the cause or the next step."""

    device: Device
    role: str
    fabric_mac: str
    state: str
    status: str
    detail: str

    @property
    def role_title(self) -> str:
        """The role's label."""
        return ROLE_TITLES[self.role]

    @property
    def attachment(self) -> AttachmentPoint | None:
        """A classifier's attachment point."""
        return attachment_of(self.device.principal(self.role)) if self.role == CLASSIFIER_ROLE else None

    @property
    def standby_for(self) -> Device | None:
        """The device from which it inherits the role."""
        return self.device.standby_for if self.role in self.device.inherited_roles else None

    @property
    def cores(self) -> float | None:
        """The number of cores that the agent reported."""
        cores = self.device.capabilities.get("cores")
        return cores if isinstance(cores, int | float) else None


def devices_with_role(role: str) -> QuerySet[Device]:
    """Return the devices that have a role, oldest first. A standby that inherits it is no device of its own."""
    return (
        Device.objects.filter(roles__contains=[role])
        .exclude(inherited_roles__contains=[CLASSIFIER_ROLE])
        .order_by("pk")
    )


def _attachment_reports(device_ids: Iterable[int]) -> dict[int, tuple[str, str]]:
    """Return each classifier's fault, and why it cannot offload flows; empty for none. One query."""
    reports = Event.objects.filter(type=f"{CLASSIFIER_ROLE}.state", device_id__in=list(device_ids))
    newest = reports.order_by("device_id", "-id").distinct("device_id")
    rows = newest.values_list(
        "device_id", "data__attachment__error", "data__attachment__is_bypassing", "data__flow_offload__error"
    )
    return {
        pk: (str(error or (BYPASSING if is_bypassing else ""))[:500], str(offload_error or "")[:500])
        for pk, error, is_bypassing, offload_error in rows
        if pk
    }


def attachment_errors(device_ids: Iterable[int]) -> dict[int, str]:
    """Return what broke at attachment points after they were applied, such as a deleted interface. Two queries."""
    owners = {active: pk for pk, active in active_ids(device_ids, CLASSIFIER_ROLE).items()}
    return {owners[pk]: error for pk, (error, _) in _attachment_reports(owners).items() if error}


def chain_devices() -> list[ChainDevice]:
    """Return one row per device and role, by name. Five queries."""
    devices = Device.objects.filter(
        Q(roles__has_any_keys=list(ROLE_TITLES)) | Q(inherited_roles__has_any_keys=list(ROLE_TITLES))
    )
    devices = devices.select_related(
        "site", "attachment_point", "standby_for__attachment_point"
    ).prefetch_related("interfaces")
    answers = {(row.device, row.role): row for row in answers_of([one.pk for one in devices], ROLE_TITLES)}
    reports = _attachment_reports(device.pk for device in devices)
    rows = []
    for device in devices:
        macs = {interface.name: interface.mac for interface in device.interfaces.all()}
        for role in (role for role in ROLE_TITLES if role in device.all_roles):
            readiness = _readiness(device, role, macs, answers.get((device.name, role)))
            if readiness[0] == "up" and role == CLASSIFIER_ROLE:
                error, offload_error = reports.get(device.pk, ("", ""))
                if error:
                    readiness = "down", "failed", error
                elif offload_error:
                    readiness = "up", "ready", f"No flow offload: {offload_error}."
            rows.append(ChainDevice(device, role, macs.get(FABRIC, ""), *readiness))
    return rows


def _readiness(
    device: Device, role: str, macs: dict[str, str], answer: Answer | None
) -> tuple[str, str, str]:
    if device.status == DeviceStatus.UNKNOWN:
        return "idle", "not enrolled", "Run the enrolment command from the device's page."
    if device.status == DeviceStatus.OFFLINE:
        return "down", "offline", "The agent is not connected."
    if role != SWITCH_ROLE and not is_combined(device) and not macs.get(FABRIC):
        detail = f"It needs an interface named {FABRIC}, unless it is both classifier and chain server."
        return "down", "no fabric", detail
    if answer is None or answer.word == AnswerWord.WAITING:
        return "running", "configuring", "The first start takes up to a minute."
    return ("up", "ready", "") if answer.is_applied else ("down", "failed", answer.reason)

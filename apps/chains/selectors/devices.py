"""The classifiers, servers and switches of chains, and whether each is ready for a deployment."""

from dataclasses import dataclass
from typing import Final

from django.db.models import QuerySet

from apps.chains.specs import CLASSIFIER_ROLE, EGRESS, FABRIC, INGRESS, SERVER_ROLE, SWITCH_ROLE
from nfvportal.inventory.answers import Answer, AnswerWord, answers_of
from nfvportal.inventory.models import Device, DeviceStatus

ROLE_TITLES: Final = {
    CLASSIFIER_ROLE: "Classifier",
    SERVER_ROLE: "Chain server",
    SWITCH_ROLE: "Fabric switch",
}
REQUIRED_INTERFACES: Final = {CLASSIFIER_ROLE: (INGRESS, EGRESS, FABRIC), SERVER_ROLE: (FABRIC,)}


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
    def cores(self) -> float | None:
        """The number of cores that the agent reported."""
        cores = self.device.capabilities.get("cores")
        return cores if isinstance(cores, int | float) else None


def devices_with_role(role: str) -> QuerySet[Device]:
    """Return the devices that have a role, oldest first."""
    return Device.objects.filter(roles__contains=[role]).order_by("pk")


def chain_devices() -> list[ChainDevice]:
    """Return one row per device and role, by name. Four queries."""
    devices = Device.objects.filter(roles__has_any_keys=list(ROLE_TITLES))
    devices = devices.select_related("site").prefetch_related("interfaces")
    answers = {(row.device, row.role): row for row in answers_of([one.pk for one in devices], ROLE_TITLES)}
    rows = []
    for device in devices:
        macs = {interface.name: interface.mac for interface in device.interfaces.all()}
        for role in (role for role in ROLE_TITLES if role in device.roles):
            readiness = _readiness(device, role, macs, answers.get((device.name, role)))
            rows.append(ChainDevice(device, role, macs.get(FABRIC, ""), *readiness))
    return rows


def _readiness(
    device: Device, role: str, macs: dict[str, str], answer: Answer | None
) -> tuple[str, str, str]:
    if device.status == DeviceStatus.UNKNOWN:
        return "idle", "not enrolled", "Run the enrolment command from the device's page."
    if device.status == DeviceStatus.OFFLINE:
        return "down", "offline", "The agent is not connected."
    if role in REQUIRED_INTERFACES and not macs.get(FABRIC):
        names = ", ".join(REQUIRED_INTERFACES[role])
        detail = (
            f"The inventory has no MAC address for {FABRIC}. Name the interfaces ({names}) and enrol again."
        )
        return "down", "no fabric", detail
    if answer is None or answer.word == AnswerWord.WAITING:
        return "running", "configuring", "The first start takes up to a minute."
    return ("up", "ready", "") if answer.is_applied else ("down", "failed", answer.reason)

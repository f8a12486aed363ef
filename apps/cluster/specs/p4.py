"""What is derived for a P4 switch: its spec, from the inventory's links and the clusters' members, and its status."""

import io
import re
import time
import zipfile
from collections.abc import Collection, Mapping
from dataclasses import asdict, dataclass, field
from typing import Final

from django.urls import reverse

from apps.cluster.formats import p4
from apps.cluster.models import Deployment
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.portal.inventory.desired import Spec, Words
from nfvportal.portal.inventory.models import DesiredState, Device, Interface
from nfvportal.portal.inventory.selectors import links_of

P4_ROLE: Final = "cluster.p4"
FRESH_FOR_S: Final = 15.0
NO_PROBES: Final = (
    "it sees no leader; if there is one, check the links against the cabling, and update the agents"
)
_ENDPOINT: Final = re.compile(r"(\d{1,3}(?:\.\d{1,3}){3}):(\d{1,5})")


@dataclass(frozen=True, slots=True)
class SwitchStatus:
    """``state`` is ``assisting``, ``forwarding``, ``failed`` or ``unknown``."""

    device: Device
    state: str
    detail: str
    counters: Mapping[str, int] = field(default_factory=dict)


def switch_ports(device: Device) -> dict[str, Interface]:
    """Return the far end of each port, by the port's name. An interface with an IPv4 address is not a port."""
    ports = {}
    for link in links_of(device.pk):
        near, far = (link.a, link.b) if link.a.device_id == device.pk else (link.b, link.a)
        if all(":" in address for address in near.addresses):
            ports[interface_of(f"the port {near.name} of {device.name}", near.name)] = far
    return dict(sorted(ports.items()))


def port_of(ends: Collection[Interface], address: str, device_id: int | None) -> int | None:
    """Return the number of the port that leads to an address, or else to its device."""
    numbered = list(enumerate(ends, 1))
    by_address = (
        port for port, end in numbered if address in (one.partition("/")[0] for one in end.addresses)
    )
    return next(by_address, None) or next(
        (port for port, end in numbered if end.device_id == device_id), None
    )


def p4_spec(device: Device) -> Spec | None:
    """Return the spec of ``cluster.p4``. A switch without clusters still forwards."""
    ports = switch_ports(device)
    rows = Deployment.objects.filter(switch=device).prefetch_related("members", "cluster__members")
    clusters = [_cluster(row, ports.values()) for row in rows.order_by("pk")]
    return {"ports": [*ports], "clusters": clusters} if ports else None


def _cluster(deployment: Deployment, ends: Collection[Interface]) -> Spec:
    """The cluster's own member list outranks the deployment's, because a client can change it."""
    devices = {member.address: member.device_id for member in deployment.members.all()}
    reported = (_ENDPOINT.fullmatch(member.member_id) for member in deployment.cluster.members.all())
    endpoints = {(found[1], int(found[2])) for found in reported if found}
    endpoints = endpoints or {(address, deployment.port) for address in devices}
    members = [
        asdict(p4.P4Member(address, udp_port, port))
        for address, udp_port in sorted(endpoints)
        if (port := port_of(ends, address, devices.get(address)))
    ]
    return {"token": deployment.token, "member_count": len(endpoints), "members": members[: p4.SLOTS]}


def p4_summary(device: Device, spec: Spec | None) -> Words:
    """Describe the spec of ``cluster.p4``."""
    if spec is None:
        return Words("Idle: no link ends at an interface without an IPv4 address")
    rows = Deployment.objects.filter(switch=device).values_list("cluster__name", "pk")
    pages = {name: reverse("cluster_deployment", args=[pk]) for name, pk in rows}
    assists = f", with entries for {', '.join(pages)}" if pages else ""
    return Words(f"Runs a P4 switch between {', '.join(spec['ports'])}{assists}", pages)


def p4_archive(deployment: Deployment) -> bytes:
    """Return a ZIP archive with the program, and the ports and entries of the deployment's switch.

    Raises:
        InvalidInputError: it has no switch, or that has no ports.
    """
    if deployment.switch is None or (wanted := p4_spec(deployment.switch)) is None:
        raise InvalidInputError("switch", "must be set to a device that has links to the members")
    spec, content = p4.parse_p4_spec(wanted), io.BytesIO()
    with zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr(p4.PROGRAM, p4.program_text())
        archive.writestr("ports.txt", " ".join(p4.port_arguments(spec)) + "\n")
        archive.writestr("commands.txt", p4.commands(spec))
    return content.getvalue()


def switch_status(deployment: Deployment) -> SwitchStatus | None:
    """Return the status of a deployment's switch as its agent reports it; ``None`` without a switch."""
    device, report = deployment.switch, deployment.switch_report
    if device is None:
        return None
    if P4_ROLE not in device.roles:
        return SwitchStatus(device, "failed", f"the device has lost the role {P4_ROLE}: add it again")
    if report and time.time() - report["at_s"] < FRESH_FOR_S:
        detail = report["detail"] or (NO_PROBES if report["state"] == "forwarding" else "")
        return SwitchStatus(device, report["state"], detail, report["counters"])
    if not device.token_hash:
        return SwitchStatus(
            device, "unknown", "the device is not enrolled: load the download yourself, or enrol it"
        )
    state = DesiredState.objects.filter(device=device, role=P4_ROLE).first()
    if state and (cause := state.problem or (state.applied_ok is False and state.applied_error)):
        return SwitchStatus(device, "failed", cause)
    if state and state.spec is None:
        return SwitchStatus(device, "failed", "it has no ports: add its links to the inventory")
    return SwitchStatus(device, "unknown", "waiting for a report from its agent")

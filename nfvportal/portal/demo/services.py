"""Faults of the lab: inject and clear, each with an event, so that failovers can be measured from their cause."""

from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Any

from django.conf import settings

from nfvportal.lab.client import LabClient
from nfvportal.lab.topology import load_topology
from nfvportal.portal.events.services import event_publish


def lab() -> LabClient:
    """Return a client of the lab of this portal."""
    return LabClient(settings.LAB_SOCKET)


def lab_links() -> frozenset[str]:
    """Return the links that the lab can break; none where it is switched off."""
    return _link_names(settings.LAB_TOPOLOGY) if settings.LAB_ENABLED else frozenset()


@cache
def _link_names(topology: str) -> frozenset[str]:
    return frozenset(link.name for name in topology.split("+") for link in load_topology(name).links)


def lab_addresses(role: str = "") -> frozenset[str]:
    """Return the addresses of the lab's programs, and of its nodes with a role. The portal cannot reach them."""
    return _program_addresses(settings.LAB_TOPOLOGY, role) if settings.LAB_ENABLED else frozenset()


@cache
def _program_addresses(topology: str, role: str) -> frozenset[str]:
    nodes = [node for name in topology.split("+") for node in load_topology(name).nodes]
    return frozenset(node.address for node in nodes if (node.program or role in node.roles) and node.address)


def lab_started_at() -> datetime | None:
    """Return when the lab opened its control socket; ``None`` while it does not run."""
    try:
        return datetime.fromtimestamp(Path(settings.LAB_SOCKET).stat().st_mtime, UTC)
    except OSError:
        return None


def fault_inject(*, link: str, kind: str, value: float | None, actor: str) -> float:
    """Break a link of the lab and return when it happened (epoch seconds).

    Raises:
        InvalidInputError: link, kind or value is not one of the lab's.
        LabUnavailable, LabRefused: there is no lab, or it would not.
    """
    answer = lab().fault(link, kind, value=value)
    at_s = float(answer["at_s"])
    _tell("lab.fault_started", link, at_s, {"kind": kind, "value": value, "actor": actor})
    return at_s


def fault_clear(*, link: str, actor: str) -> float:
    """Mend a link of the lab and return when it happened; mending a whole link does no harm.

    Raises:
        InvalidInputError: the lab has no such link.
        LabUnavailable, LabRefused: there is no lab, or it would not.
    """
    at_s = float(lab().clear(link)["at_s"])
    _tell("lab.fault_cleared", link, at_s, {"actor": actor})
    return at_s


def _tell(type: str, link: str, at_s: float, data: dict[str, Any]) -> None:
    event_publish(type=type, at_s=at_s, severity="info", subject=link, data=data)

"""Devices by name, and what they shall do, for tests."""

from typing import Any

from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device


def device_id(name: str) -> int:
    """Return the id of a device."""
    return Device.objects.get(name=name).pk


def desired_spec(name: str, role: str) -> Any:
    """Return what a device shall do in a role, after everything that was marked is computed; ``None``: nothing."""
    marked_reconcile()
    state = DesiredState.objects.filter(device__name=name, role=role).first()
    return state.spec if state is not None else None

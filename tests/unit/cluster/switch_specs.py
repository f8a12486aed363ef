"""Reads the desired states of switches."""

from typing import Any

from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import DesiredState

ROLE = "cluster.switch"


def specs() -> dict[str, Any]:
    """What the switches shall do now."""
    marked_reconcile()
    return dict(DesiredState.objects.filter(role=ROLE).values_list("device__name", "spec"))

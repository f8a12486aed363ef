"""Keeps the alarms for offline and held devices, rolled-back changes and missing packages up to date."""

import time
from datetime import timedelta
from typing import Final

from django.core.cache import cache
from django.utils import timezone

from nfvportal.agent.packages import ADVICE, SUBCOMMAND
from nfvportal.common import wire
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import MAX_MESSAGE_LENGTH, AlarmReport, alarms_update
from nfvportal.portal.fleet.sessions import ADMITTING, SWEPT_AT_ONCE
from nfvportal.portal.inventory.held import held_devices
from nfvportal.portal.inventory.models import DesiredState, Device, DeviceStatus

OFFLINE: Final = "inventory.device_offline"
ROLLED_BACK: Final = "inventory.change_rolled_back"
PACKAGES_MISSING: Final = "inventory.packages_missing"
AGENT_HELD: Final = "inventory.agent_held"
OFFLINE_FOR_S: Final = 60
SWEEP_GAP_S: Final = 30  # a longer gap between two sweeps was an outage of the portal
RUNNING_SINCE: Final = "inventory:sweeping_since"


def device_alarms_sweep() -> None:
    """Open, update and close these alarms. Eight queries while nothing changes."""
    offline = Device.objects.filter(status=DeviceStatus.OFFLINE).exclude(roles=[])
    late = offline.filter(status_since__lte=timezone.now() - timedelta(seconds=OFFLINE_FOR_S))
    advice = (
        "cannot reach the portal over any uplink. It keeps its last configuration. "
        "Check its power, its uplinks and the service nfvportal-agent."
    )
    causes = {f"device:{row.pk}": (row, f"{row.name} {advice}") for row in late.only("name", "site_id")}
    # After an outage of the portal, agents get the full time to return.
    _reconcile(OFFLINE, causes, may_open=_running_s() >= OFFLINE_FOR_S and ADMITTING not in cache)

    states = DesiredState.objects.filter(applied_error__startswith=wire.ROLLED_BACK, size_bytes__gt=0)
    causes = {
        f"device:{state.device_id}/role:{state.role}": (
            state.device,
            f"{state.device.name}, {state.role}: {state.applied_error} "
            "Correct the change, or retry it on the device's page.",
        )
        for state in states.select_related("device").defer("spec")
    }
    _reconcile(ROLLED_BACK, causes, may_open=True)
    _reconcile(PACKAGES_MISSING, _packages_missing(), may_open=True)
    _reconcile(AGENT_HELD, _agents_held(), may_open=True)


def _agents_held() -> dict[str, tuple[Device, str]]:
    advice = "It keeps its last configuration, and receives no changes. Update the agent under Devices."
    return {
        f"device:{row.pk}": (row, f"The agent {row.agent_version} of {row.name} is too old. {advice}")
        for row in held_devices()
    }


def _packages_missing() -> dict[str, tuple[Device, str]]:
    """Return one cause for each device, because one command serves all of its roles."""
    states = DesiredState.objects.filter(applied_error__endswith=SUBCOMMAND, size_bytes__gt=0)
    roles: dict[int, list[str]] = {}
    causes = {}
    for state in states.select_related("device").defer("spec").order_by("role"):
        if advice := ADVICE.search(state.applied_error):
            roles.setdefault(state.device_id, []).append(state.role)
            message = f"{state.device.name} cannot run {', '.join(roles[state.device_id])}. {advice[0]}"
            causes[f"device:{state.device_id}"] = state.device, message
    return causes


def _running_s() -> float:
    """Return how long sweeps have run without a gap."""
    since_s: float = cache.get(RUNNING_SINCE, time.time())
    cache.set(RUNNING_SINCE, since_s, timeout=SWEEP_GAP_S)
    return time.time() - since_s


def _reconcile(kind: str, causes: dict[str, tuple[Device, str]], *, may_open: bool) -> None:
    lasting = dict(Alarm.objects.filter(kind=kind, lasts=True).values_list("key", "words"))
    news = [
        AlarmReport(kind, key, device.name, words, device_id=device.pk, site_id=device.site_id)
        for key, (device, words) in causes.items()
        if may_open and lasting.get(key) != words[:MAX_MESSAGE_LENGTH]
    ]
    over = [(kind, key) for key in lasting.keys() - causes.keys()]
    alarms_update(reported=news[:SWEPT_AT_ONCE], cleared=over[:SWEPT_AT_ONCE])

"""What a takeover between a site's two gateways would do now."""

from dataclasses import dataclass
from typing import Final

from apps.wan.formats.gateway_spec import STANDBY_PORT, SYNC_PORT
from apps.wan.gateway.portal.specs import pairs_of_device
from apps.wan.internet.portal.models import wan_settings_of
from apps.wan.internet.portal.specs import needs_proxy
from apps.wan.standby.portal.models import Standby
from nfvportal.agent.packages import COMMAND
from nfvportal.portal.fleet.takeovers import readiness_of
from nfvportal.portal.inventory.models import Device, DeviceStatus

# What an agent reports -> what the page says.
UPLINK_STATES: Final = {
    "working": "An uplink works.",
    "unchecked": "An uplink has a carrier.",
    "no_response": "No uplink gets a reply to pings.",
    "no_carrier": "No uplink has a carrier.",
}
# The most basic cause first.
SYNC_STATES: Final = {
    "off": "no Internet uplink has a shared address",
    "": "{} has not reported on conntrackd; if this lasts, update its agent",
    "missing": f"{{}} lacks conntrackd. To install it, run there: {COMMAND}",
    "waiting": f"{{}} does not hear the other gateway on UDP port {SYNC_PORT}",
    "working": "",
}


@dataclass(frozen=True, slots=True)
class Machine:
    """One of the two gateways. ``state`` styles the badge ``status``."""

    device: Device
    state: str
    status: str
    detail: str = ""


@dataclass(frozen=True, slots=True)
class Takeover:
    """``ended``: the connections that it would end. ``is_synchronised``: whether translated ones would survive.

    ``exposure``: why other hosts could take part in the election; empty if they cannot, or there is no standby.
    """

    machines: list[Machine]
    ended: list[str]
    is_synchronised: bool = False
    exposure: str = ""


def takeover_of(standby: Standby) -> Takeover:
    """Return the state of both gateways, and the effects of a takeover."""
    if standby.device is None:
        return Takeover([_machine(standby, standby.gateway, "")], [])
    both, found = (standby.gateway, standby.device), readiness_of(standby.device)
    obstacle, ended = _sync_obstacle(standby, both), list(found.ended)
    pairs = list(pairs_of_device(standby.gateway).select_related("settings"))
    if wan_settings_of(standby.gateway).is_managed:
        ended.append(
            f"Internet connections that the gateway translates: {obstacle}"
            if obstacle
            else "Internet connections through any uplink that has no shared address"
        )
    if any(map(needs_proxy, pairs)):
        ended.append("Connections through the TCP proxy")
    machines = [_machine(standby, each, found.problem if each == found.idle else "") for each in both]
    return Takeover(machines, ended, not obstacle, _exposure(standby, both))


def _exposure(standby: Standby, both: tuple[Device, Device]) -> str:
    if all(map(standby.has_tunnel_to, both)):
        return ""
    return (
        "VRRP and conntrackd are unprotected until both gateways have a tunnel to each other. "
        f"It needs current agents, wireguard-tools, and UDP port {STANDBY_PORT} between them."
    )


def _machine(standby: Standby, device: Device, problem: str) -> Machine:
    report = standby.word_of(device)
    if device.status == DeviceStatus.UNKNOWN:
        return Machine(device, "queued", "not enrolled")
    if device.status != DeviceStatus.ONLINE:
        return Machine(device, "down", "offline", problem)
    if standby.pk and not report.get("public_key"):
        return Machine(device, "warning", "not ready", "Check both device pages for missing prerequisites.")
    uplinks = UPLINK_STATES.get(report.get("uplinks", ""), "")
    if report.get("is_active") or not standby.pk:
        return Machine(device, "up", "active", uplinks)
    return (
        Machine(device, "warning", "not ready", problem)
        if problem
        else Machine(device, "idle", "standby", uplinks)
    )


def _sync_obstacle(standby: Standby, both: tuple[Device, Device]) -> str:
    reported = {each: standby.word_of(each).get("sync", "") for each in both}
    offline = [each for each in both if each.status != DeviceStatus.ONLINE]
    if offline and "off" not in reported.values():
        return f"{offline[0]} is not connected, so their synchronisation is unconfirmed"
    return next(
        (
            text.format(each)
            for state, text in SYNC_STATES.items()
            for each in both
            if reported[each] == state
        ),
        "",
    )

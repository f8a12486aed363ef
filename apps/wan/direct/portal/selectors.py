"""The state of direct tunnels, for pages and REST."""

from django.db.models import QuerySet

from apps.wan.direct.portal.models import Shortcut
from apps.wan.formats.direct_spec import DIRECT, DIRECT_PORT, FAILED, NO_ANSWER
from apps.wan.lan.portal.selectors import Status
from apps.wan.pairs.portal.mapping import at_work
from nfvportal.portal.inventory.models import DeviceStatus

VIA_HEADQUARTERS = "via headquarters"


def shortcut_list() -> QuerySet[Shortcut]:
    """Return all rows with what ``status_of`` reads."""
    rows = Shortcut.objects.select_related("a__site", "b__site", "a__standby__device", "b__standby__device")
    return rows.defer("a__capabilities", "b__capabilities")


def status_of(row: Shortcut) -> Status:
    """Return where the traffic of two branches goes, and why."""
    for gateway in (at_work(row.a), at_work(row.b)):
        if gateway.status != DeviceStatus.ONLINE:
            return Status("unknown", "unknown", f"{gateway} is not connected to the portal.")
    if row.refusal:
        return Status("idle", VIA_HEADQUARTERS, row.refusal)
    states = [each["state"] for each in row.reports.values() if each["attempt"] == row.attempt]
    if states == [DIRECT, DIRECT]:
        return Status("up", DIRECT)
    if FAILED in states:
        return Status(
            "degraded", VIA_HEADQUARTERS, "The direct path has failed, or loses packets. It is still probed."
        )
    if NO_ANSWER in states:
        message = (
            "The gateways get no answer from each other: their NATs select a new port for each destination, or a "
            f"firewall drops UDP. Forward UDP port {DIRECT_PORT} to one of them."
        )
        return Status("idle", VIA_HEADQUARTERS, message)
    return Status("unknown", "connecting")

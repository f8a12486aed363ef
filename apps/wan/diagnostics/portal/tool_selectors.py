"""The diagnostic tools of a gateway, and their runs as a user may see them."""

from datetime import timedelta
from typing import Any, Final, NamedTuple

from django.db.models import QuerySet
from django.utils import timezone

from apps.wan.formats.tools import Capture, Lookup, SpeedTest
from apps.wan.history.portal.models import ToolRun, ToolState
from nfvportal.portal.accounts.access import AnyUser, Role, has_role, within_sites

KEPT: Final = timedelta(days=1)
# A run that is not over by then has lost its worker.
GIVEN_UP: Final = timedelta(minutes=5)


class Tool(NamedTuple):
    """``minimum`` is the role that may run it. Its results are for viewers, unless that is the administrator."""

    title: str
    minimum: Role
    record: Any = None
    arguments: tuple[str, ...] = ()


# TABLE
TOOLS: Final = {
    "traceroute": Tool("Traceroute", Role.OPERATOR, Lookup, ("target", "uplink")),
    "dns": Tool("DNS lookup", Role.OPERATOR, Lookup, ("target", "uplink")),
    "speed": Tool("Speed test", Role.OPERATOR, SpeedTest, ("link",)),
    "log": Tool("Agent log", Role.ADMIN),
    "capture": Tool(
        "Packet capture", Role.ADMIN, Capture, ("interface", "duration_s", "host", "port", "has_payload")
    ),
}


def running_runs() -> QuerySet[ToolRun]:
    """Return the runs that are waiting or at work."""
    return ToolRun.objects.filter(state=ToolState.RUNNING, created_at__gt=timezone.now() - GIVEN_UP)


def runs_of(user: AnyUser) -> QuerySet[ToolRun]:
    """Return the runs that have not expired and that a user may see, newest first."""
    is_admin = has_role(user, Role.ADMIN, by_site=True)
    rows = ToolRun.objects.filter(
        created_at__gt=timezone.now() - KEPT,
        tool__in=[name for name, tool in TOOLS.items() if is_admin or tool.minimum != Role.ADMIN],
    )
    return within_sites(rows.select_related("gateway").defer("file"), user, "gateway__site")


def outcome_of(run: ToolRun) -> tuple[str, str]:
    """Return a run's state and error."""
    if run.state == ToolState.RUNNING and run.created_at <= timezone.now() - GIVEN_UP:
        return ToolState.FAILED, "The portal did not finish it. Check the job worker, and run it again."
    return run.state, run.error

"""The pages of sensors and of collectors."""

import time
from collections.abc import Callable, Sequence
from operator import itemgetter
from typing import Any, Final, NamedTuple

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from django.utils.html import format_html
from django.utils.http import urlencode
from django.utils.safestring import SafeString

from apps.mptcp.events import CollectorData, LookingData, SensorData
from apps.mptcp.forms import CollectorForm, SensorForm
from apps.mptcp.selectors import collector_list, sensor_list
from nfvportal.plugins import Cell
from nfvportal.portal.accounts.access import Role, has_role, role_required
from nfvportal.portal.inventory.guided_form import guided_page
from nfvportal.portal.web.pages.listing import Column, listing_of
from nfvportal.portal.web.pages.tables import Badge, Table, cell_html, time_html
from nfvportal.portal.web.pages.units import count_text, percent_text

REPORTS_WITHIN_S: Final = 10
LOSSES: Final = {
    "not_allowed_count": "from unlisted exporters",
    "over_rate_count": "over the rate limit",
    "too_long_count": "too long",
    "refused_count": "over the IPFIX template limit",
    "malformed_count": "malformed",
    "kernel_drop_count": "in the socket buffer",
    "own_drop_count": "records over the record rate limit",
}
EMPTY: Final = {
    "sensor": "No sensors yet. A sensor samples one interface of a Linux machine.",
    "collector": "No collectors yet. A collector receives sFlow or IPFIX packet samples from routers and switches.",
}


class Status(NamedTuple):
    """A device's badge, and the reason for it."""

    state: str
    label: str
    reason: str = ""


@role_required(Role.VIEWER)
def sensors(request: HttpRequest) -> HttpResponse:
    """List the sensors."""
    columns = [
        Column("Interface", cell=lambda row: row["interface"] or "none"),
        Column("Sampling rate", cell=lambda row: percent_text(row["sampling_ratio"])),
        _counter("Sampled packets", "packets", "packet_count"),
        Column(
            "Dropped", "dropped", _drop_count, is_number=True, cell=lambda row: count_text(_drop_count(row))
        ),
    ]
    return _page(request, "sensor", sensor_list(), _sensor_status, columns)


@role_required(Role.VIEWER)
def collectors(request: HttpRequest) -> HttpResponse:
    """List the collectors."""
    columns = [
        Column("Configuration", cell=_configuration),
        _counter("Datagrams", "datagrams", "datagram_count"),
        _counter("Records", "records", "record_count"),
        Column("Dropped", cell=_losses),
    ]
    return _page(request, "collector", collector_list(), _collector_status, columns)


@role_required(Role.ADMIN)
def sensor_add(request: HttpRequest) -> HttpResponse:
    """Add a sensor, and show its enrolment command."""
    return guided_page(request, SensorForm)


@role_required(Role.ADMIN)
def collector_add(request: HttpRequest) -> HttpResponse:
    """Add a collector, and show its enrolment command."""
    return guided_page(request, CollectorForm)


def _page(
    request: HttpRequest,
    kind: str,
    rows: Sequence[LookingData],
    status_of: Callable[[Any], Status],
    own_columns: Sequence[Column],
) -> HttpResponse:
    def label(row: LookingData) -> str:
        return status_of(row).label

    columns = [
        Column("Device", "device", itemgetter("device"), cell=_device),
        Column("State", "state", label, cell=lambda row: _status_html(status_of(row))),
        *own_columns,
    ]
    if has_role(request.user, Role.OPERATOR):
        columns.append(Column("Actions", cell=lambda row: _edit_link(kind, row["device"])))
    listing = listing_of(request, rows, columns, find_in=[itemgetter("device"), itemgetter("site"), label])
    table = Table(f"{kind}s", f"{kind.title()}s table", columns, listing, EMPTY[kind], itemgetter("device"))
    return render(request, f"mptcp/{kind}s.html", {"listing": listing, "table": table})


def _device(row: LookingData) -> Cell:
    return Cell(row["device"], f"/devices/{row['device_id']}/", detail=row["site"])


def _status_html(status: Status) -> SafeString:
    badge = cell_html(Badge(status.state, status.label))
    return format_html('{}<div class="small soft why">{}</div>', badge, status.reason)


def _edit_link(kind: str, device: str) -> SafeString:
    url = f"/config/objects/mptcp.{kind}s/add/?{urlencode({'device': device})}"
    return format_html(
        '<a class="button button-small" href="{}" aria-label="Edit the {} of {}">Edit</a>', url, kind, device
    )


def _count(row: LookingData, name: str) -> float | None:
    """Devices report the statistics, so a value may be missing or of any type."""
    value = row["statistics"].get(name)
    return value if isinstance(value, int | float) else None


def _counter(title: str, name: str, statistic: str) -> Column:
    return Column(
        title,
        name,
        lambda row: _count(row, statistic),
        is_number=True,
        cell=lambda row: count_text(_count(row, statistic)),
    )


def _problem(row: LookingData, *, is_enabled: bool, is_applied: bool = True) -> Status | None:
    """Return the status of a device that is not working; ``None`` while it reports."""
    if row["status"] == "unknown":
        return Status("queued", "not enrolled")
    if row["status"] != "online":
        return Status(row["status"], row["status"])
    if row["error"]:
        return Status("failed", "failed", row["error"])
    if not is_enabled:
        return Status("idle", "disabled")
    if row["reported_at_s"] is None or not is_applied:
        return Status("running", "starting")
    if time.time() - row["reported_at_s"] > REPORTS_WITHIN_S:
        return Status("stale", "no data", format_html("since {}", time_html(row["reported_at_s"])))
    return None


def _sensor_status(row: SensorData) -> Status:
    if problem := _problem(row, is_enabled=row["interface"] is not None):
        return problem
    if row["statistics"].get("is_up") is False:
        return Status("failed", "failed", f"{row['interface']} is down or missing")
    return Status("online", "sampling")


def _drop_count(row: SensorData) -> float:
    return sum(_count(row, name) or 0 for name in ("kernel_drop_count", "own_drop_count"))


def _collector_status(row: CollectorData) -> Status:
    if problem := _problem(row, is_enabled=bool(row["exporters"]), is_applied=row["is_applied"]):
        return problem
    ports = {"sFlow": _count(row, "sflow_port"), "IPFIX": _count(row, "ipfix_port")}
    return Status(
        "online", "listening", ", ".join(f"{name} on UDP {port}" for name, port in ports.items() if port)
    )


def _configuration(row: CollectorData) -> str:
    if not row["exporters"]:
        return "no exporters"
    return f"{', '.join(row['exporters'])}; up to {row['datagram_rate_max']:,} datagrams/s each"


def _losses(row: CollectorData) -> str:
    lost = [f"{count_text(count)} {cause}" for name, cause in LOSSES.items() if (count := _count(row, name))]
    if lost or _count(row, "datagram_count"):
        return "; ".join(lost) or "none"
    return "no datagrams yet" if row["exporters"] else ""

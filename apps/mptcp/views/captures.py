"""The pages of capture files: their list, the upload, one capture, and the accuracy measured on them."""

from collections.abc import Iterator, Mapping
from datetime import timedelta
from typing import Any, Final

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render
from django.template.defaultfilters import filesizeformat
from django.urls import reverse
from django.utils.html import format_html

from apps.mptcp.charts import accuracy_data
from apps.mptcp.formats.capture_options import CaptureOptions
from apps.mptcp.models import Capture, CaptureState
from apps.mptcp.selectors import capture_list, connection_search, measured_captures
from apps.mptcp.views import cells
from apps.mptcp.views.lists import FIND_IN, TOKENS_AS_TEXT
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.web.pages.durations import duration_text
from nfvportal.portal.web.pages.listing import Choice, Column, listing_of
from nfvportal.portal.web.pages.tables import Badge, Table, cell_html, time_html
from nfvportal.portal.web.pages.units import NONE, count_text, percent_text

STATES: Final = {"waiting": "queued", "reading": "running", "ready": "ok", "failed": "failed"}
COUNTS: Final = {
    "packet_count": "Packets",
    "tcp_count": "TCP packets",
    "mptcp_count": "MPTCP packets",
    "record_count": "Records",
    "truncated_count": "Truncated options",
}
COUNTS_BY_KIND: Final = {
    "malformed": "Malformed",
    "passed_over": "Skipped",
    "unsupported_link_types": "Unsupported link types",
}


@role_required(Role.VIEWER)
def captures(request: HttpRequest) -> HttpResponse:
    """List uploaded captures."""
    columns = [
        Column("File", "file", "file_name", cell=lambda row: _link(row.pk, row.file_name)),
        Column("State", "state", "state", cell=_badge),
        Column("Size", "size", "size_bytes", is_number=True, cell=lambda row: filesizeformat(row.size_bytes)),
        _reported("Connections", "connection_count"),
        _reported("Subflows", "subflow_count"),
        Column("Packets analysed", cell=_options_text),
        Column("Uploaded", "uploaded", "created_at", cell=_uploaded),
    ]
    choices = [Choice("State", "state", "state", {state: state for state in CaptureState.values})]
    listing = listing_of(request, capture_list(), columns, find_in=["file_name"], choices=choices)
    table = Table("captures", "Captures table", columns, listing, "No captures yet.")
    return render(request, "mptcp/captures.html", {"listing": listing, "table": table})


@role_required(Role.OPERATOR)
def upload(request: HttpRequest) -> HttpResponse:
    """Show the form for a capture."""
    return render(request, "mptcp/upload.html", {"max_capture_bytes": settings.MAX_CAPTURE_BYTES})


@role_required(Role.VIEWER)
def capture(request: HttpRequest, capture_id: int) -> HttpResponse:
    """Show one capture: the progress of its analysis, then its connections, those with the most subflows first."""
    row = get_object_or_404(capture_list(), pk=capture_id)
    columns = [
        Column("Connection", "client", "client", cell=cells.connection_link),
        Column("State", "state", "state", cell=cells.connection_badge),
        Column("Subflows", "subflows", "subflow_count", is_number=True),
        Column("Confidence", is_number=True, cell=cells.confidence_text),
        Column("Evidence", cell=lambda each: cells.evidence_tags(each.evidence_kinds)),
        Column("Coverage", is_number=True, cell=cells.coverage_text),
        Column("Tokens", cell=cells.tokens_html),
    ]
    found = (
        connection_search(capture=row.pk).alias(tokens_text=TOKENS_AS_TEXT).order_by("-subflow_count", "-id")
    )
    listing = listing_of(request, found, columns, find_in=FIND_IN)
    job_id = row.job_id if row.state == CaptureState.READING else None
    context = {
        "capture": row,
        "job": Job.objects.filter(pk=job_id).first() if job_id else None,
        "badge": _badge(row),
        "facts": [(name, value) for name, value in _facts(row) if value],
        "listing": listing,
        "table": Table(
            "connections", "Connections table", columns, listing, "The capture has no MPTCP subflows."
        ),
        "largest": found.first(),
    }
    return render(request, "mptcp/capture.html", context)


@role_required(Role.VIEWER)
def accuracy(request: HttpRequest) -> HttpResponse:
    """Show the expected and the measured accuracy by sampling rate."""
    data = accuracy_data(measured_captures())
    rows = [{**row, "capture": each} for each in data["captures"] for row in each["rows"]]
    columns = [
        Column("Capture", cell=lambda row: _link(row["capture"]["id"], row["capture"]["file_name"])),
        Column("Sampling rate", is_number=True, cell=lambda row: percent_text(row["sample"])),
        Column("DSN width", is_number=True, cell=lambda row: "32 bit" if row["width32"] else "64 bit"),
        Column("Subflow pairs", is_number=True, cell=lambda row: count_text(row["pair_count"])),
        _score("Recall", "recall"),
        _score("Precision", "precision"),
        _score("Exact connections", "exact_ratio"),
        Column("Unseen subflows", is_number=True, cell=lambda row: percent_text(row["unseen_ratio"])),
    ]
    empty = "No measurements yet. Select Measure accuracy on a capture's page."
    needed = (
        f"{each['packets']:,} packets at {percent_text(each['sample'])}" for each in data["packets_needed"]
    )
    context = {
        "table": Table("measurements", "Measurements", columns, rows, empty),
        "figures": {name: data[name] for name in ("seen", "missed", "measured")},
        "needed": ", ".join(needed),
    }
    return render(request, "mptcp/accuracy.html", context)


def _link(pk: int, file_name: str) -> str:
    return format_html(
        '<a class="name" href="{}">{}</a>', reverse("mptcp-capture-page", args=[pk]), file_name
    )


def _badge(row: Capture) -> Badge:
    return Badge(STATES[row.state], row.state)


def _uploaded(row: Capture) -> str:
    return cell_html([row.created_at, f"by {row.created_by}" if row.created_by else ""])


def _reported(title: str, key: str) -> Column:
    return Column(
        title,
        title.lower(),
        f"report__{key}",
        is_number=True,
        cell=lambda row: count_text(row.report.get(key)),
    )


def _score(title: str, key: str) -> Column:
    return Column(title, is_number=True, cell=lambda row: NONE if row[key] is None else f"{row[key]:.4f}")


def _options_text(row: Capture) -> str:
    options = CaptureOptions(**row.options)
    limits = {
        f"{percent_text(options.sample)} of the packets": options.sample < 1,
        f"first {options.start_after_s:g} s skipped": options.start_after_s > 0,
        "client to server only": options.direction == "c2s",
        "server to client only": options.direction == "s2c",
        "without keys and tokens": options.without_tokens,
        "32-bit DSNs": options.width32,
    }
    return ", ".join(text for text, applies in limits.items() if applies) or "all"


def _facts(row: Capture) -> Iterator[tuple[str, str]]:
    report: Mapping[str, Any] = row.report
    yield "Size", filesizeformat(row.size_bytes)
    yield "Packets analysed", _options_text(row)
    yield "Format", report.get("format", "")
    yield from ((title, count_text(report[key])) for key, title in COUNTS.items() if key in report)
    if report.get("first_s"):
        yield "Start", time_html(report["first_s"])
    if report.get("span_s"):
        yield "Duration", duration_text(timedelta(seconds=report["span_s"]))
    for key, title in COUNTS_BY_KIND.items():
        counts = report.get(key, {}).items()
        yield title, ", ".join(f"{kind.replace('_', ' ')} {count:,}" for kind, count in counts)
    yield "Alarms", "; ".join(alarm["message"] for alarm in report.get("alarms", ()))
    yield "SHA-256", format_html("<code>{}</code>", row.sha256)
    yield "Uploaded", _uploaded(row)

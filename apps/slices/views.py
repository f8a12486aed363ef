"""Pages of ``slices``: the list, one slice, and the request form."""

from dataclasses import replace
from datetime import timedelta
from typing import Any, Final

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render

from apps.slices.charts import latency_text, objective_tiles, percent_text, rate_text
from apps.slices.formats.request import TEMPLATES, Json
from apps.slices.forms import SliceForm
from apps.slices.selectors import SliceStatus, slice_list, slice_months, slice_status, slice_statuses
from apps.slices.services.admission import slice_preview
from apps.slices.services.lifecycle import slice_delete, slice_save
from apps.slices.services.network import RejectedError, chain_statuses, legs_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.accounts.drafts import page_form
from nfvportal.portal.alarms.selectors import open_alarms
from nfvportal.portal.config.section import object_url
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.overview.site_status import site_statuses
from nfvportal.portal.overview.tiles import sparkline
from nfvportal.portal.overview.topology import Topology, topology_of
from nfvportal.portal.web.pages.listing import Column, listing_of

COLUMNS: Final = (
    Column("Slice", "name", lambda each: each.slice.name),
    Column("State"),
    Column("Sites"),
    Column("Links in use"),
    Column("Site's chain"),
    Column("Priority", "priority", lambda each: each.slice.priority, is_number=True),
    Column("Rate / guaranteed", "rate", lambda each: each.slice.guaranteed_bps, is_number=True),
    Column("Latency / objective", is_number=True),
)


@role_required(Role.VIEWER)
def index(request: HttpRequest) -> HttpResponse:
    """List the slices, worst first."""

    def text_of(each: SliceStatus) -> str:
        row = each.slice
        return " ".join(
            (row.name, row.title, row.source.name, row.destination.name, each.label, *each.reading.links)
        )

    listing = listing_of(request, slice_statuses(slice_list()), COLUMNS, find_in=[text_of])
    chains = chain_statuses(each.slice for each in listing.page)
    rows = [
        (
            each,
            chains.get(each.slice.name),
            f"{rate_text(each.reading.rate_bps)} / {rate_text(each.slice.guaranteed_bps)}",
            f"{latency_text(each.reading.latency_ms)} / {latency_text(each.slice.latency_ms)}",
        )
        for each in listing.page
    ]
    return render(request, "slices/index.html", {"listing": listing, "rows": rows})


@role_required(Role.VIEWER)
def detail(request: HttpRequest, name: str) -> HttpResponse:
    """Show whether a slice meets its objectives, now and per month, and its path."""
    row = get_object_or_404(slice_list(), name=name)
    status = slice_status(row)
    tiles = objective_tiles(
        row.request, status.reading, row.assurance.history if hasattr(row, "assurance") else []
    )
    chain = chain_statuses([row]).get(row.name)
    context = {
        "slice": row,
        "chain": chain,
        "plan": _without_bypass_warnings(row.plan) if row.plan and chain else row.plan,
        "status": status,
        "alarm_key": f"slice:{row.pk}",
        "tiles": [
            {
                "app": {"name": key, "title": key.title()},
                "tile": tile,
                "chart": tile.chart and sparkline(tile.chart),
            }
            for key, tile in tiles.items()
        ],
        "topology": _path_map(status),
        "months": [_month_cells(month) for month in slice_months(row)],
    }
    return render(request, "slices/slice.html", context)


def _without_bypass_warnings(plan: Json) -> Json:
    """The page shows which chains a built slice bypasses now; what admission predicted may be outdated."""
    return plan | {"warnings": [text for text in plan["warnings"] if "will bypass chain" not in text]}


def _path_map(status: SliceStatus) -> Topology:
    """Return the part of the topology map with the slice's booked links and those in use."""
    row, legs = status.slice, legs_of(status.slice)
    names = {row.source.name, row.destination.name, *(leg["headquarters"] for leg in legs)}
    links = {*status.reading.links, *(leg["links"][0] for leg in legs)}
    whole = topology_of(site_statuses(Site.objects.filter(name__in=names), open_alarms()))
    bundles = [
        (a, b, [each for each in members if each[0] in links]) for a, b, members in whole.data["bundles"]
    ]
    return replace(whole, data=whole.data | {"bundles": [each for each in bundles if each[2]]})


def _month_cells(month: Json) -> dict[str, object]:
    return {
        "Month": month["month"],
        "Objectives met": percent_text(month["met_ratio"]),
        "Missed for": timedelta(seconds=month["missed_s"]),
        "No data for": timedelta(seconds=month["unknown_s"]),
        "WAN latency": latency_text(month["wan_latency_ms"]),
        "WAN loss": percent_text(month["wan_loss_ratio"]),
        "Volume": f"{month['volume_bytes'] / 1e6:,.1f} MB",
    }


@role_required(Role.OPERATOR)
def edit(request: HttpRequest, name: str = "") -> HttpResponse:
    """Request, change or delete a slice, or show the plan of a dry run."""
    row = get_object_or_404(slice_list(), name=name) if name else None
    template, action = request.GET.get("template", ""), request.POST.get("action")
    defaults = TEMPLATES[template] | {"template": template} if template in TEMPLATES else {}
    form = page_form(
        request, lambda data: SliceForm(data, row.request if row else defaults, is_new=row is None)
    )
    decision: dict[str, Any] = {}
    try:
        if row and action == "delete":
            slice_delete(row, request.user)
            return redirect("slices")
        if form.is_valid():
            if action == "save":
                return redirect(slice_save(row, form.slice_request(), request.user))
            decision = slice_preview(form.slice_request())
            if action == "nearest" and (nearest := (decision["rejection"] or {}).get("nearest")):
                token = form.seen_token
                form, decision = SliceForm(None, nearest, is_new=row is None), slice_preview(nearest)
                form.seen_token = token
    except RejectedError as error:
        decision = {"rejection": error.rejection}
    except StateConflictError as error:
        form.add_error(None, str(error))
    except InvalidInputError as error:
        form.show_error(error.field, error.limit)
    if row:
        form.heading, form.back = f"Change slice {row.name}", row.get_absolute_url()
        form.page_links = [("Delete", object_url("slices.slices", row.pk, delete=""))]
    changes = [
        _change_text(form, *each) for each in (decision.get("rejection") or {}).get("changes", {}).items()
    ]
    context = {"slice": row, "form": form, "decision": decision, "changes": changes}
    return render(request, "slices/edit.html", context)


def _change_text(form: SliceForm, name: str, value: Any) -> str:
    formats = {"bps": rate_text, "ms": latency_text, "ratio": percent_text}
    text = formats.get(name.rpartition("_")[2], lambda each: each or "no")(value)
    return f"{str(form[name].label).partition(' (')[0] if name in form.fields else name}: {text}"

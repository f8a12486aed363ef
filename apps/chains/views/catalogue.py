"""The list of NF types, and the form of one."""

from collections.abc import Sequence
from typing import Final

from django.core.exceptions import PermissionDenied
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render
from django.utils.html import format_html

from apps.chains.engine.profiles import UNDECLARED
from apps.chains.formats.plan_json import WRITABLE_NAMES, profile_to_json
from apps.chains.models import NfType
from apps.chains.selectors import nf_type_data, nf_type_list
from apps.chains.selectors.nf_reports import installed_types
from apps.chains.selectors.words import (
    FIELDS,
    FLAGS,
    STATES,
    action_html,
    fields_text,
    latency_text,
    lines_html,
)
from apps.chains.services.nf_types import SERVICE_DEFAULT
from apps.chains.views.graphs import Json
from apps.chains.views.installed import load_errors_table, sources_of, verdict_of
from nfvportal.plugins import Cell
from nfvportal.portal.accounts.access import Role, has_role, role_required
from nfvportal.portal.web.pages.listing import Choice, Column, listing_of
from nfvportal.portal.web.pages.tables import Button, Table

PAGE_SIZE: Final = 200
USE: Final = Choice(
    "Use",
    "use",
    lambda row: "runs" if row.implementation else "model",
    {"runs": "Types that run", "model": "Models for planning only"},
)
# Until a user says what a type does, it may do anything.
_NEW: Final = {
    "service": SERVICE_DEFAULT,
    "profile": profile_to_json(UNDECLARED) | {"drop_reads": list(FIELDS)},
}


@role_required(Role.VIEWER)
def catalogue(request: HttpRequest) -> HttpResponse:
    """Show the types of network functions and what each does to packets."""
    can_operate = has_role(request.user, Role.OPERATOR)
    if request.GET.get("part") == "form":
        if not can_operate:
            raise PermissionDenied(f"this requires the role {Role.OPERATOR.value}")
        return _form(request)
    types = sorted(nf_type_list(), key=lambda row: (not row.implementation, row.slug))
    servers = installed_types(types)
    columns = _columns(servers) + ([Column("Actions", cell=_actions)] if can_operate else [])
    finders = ["slug", "title", "description"]
    listing = listing_of(request, types, columns, find_in=finders, choices=[USE], page_size=PAGE_SIZE)
    shown = {
        "listing": listing,
        "table": Table("types", "NF types", columns, listing, "No NF types.", key=lambda row: row.slug),
        "load_errors": load_errors_table(servers),
    }
    return render(request, "chains/catalogue.html", shown)


def _form(request: HttpRequest) -> HttpResponse:
    slug = request.GET.get("type", "").replace("\0", "")
    shown = {
        "type": nf_type_data(get_object_or_404(nf_type_list(), slug=slug)) if slug else _NEW,
        "fields": FIELDS,
        "writable": WRITABLE_NAMES,
        "flags": FLAGS,
        "states": STATES,
    }
    return render(request, "chains/parts/type_form.html", shown)


def _columns(servers: Sequence[Json]) -> list[Column]:
    def name(row: NfType) -> list[object]:
        origin = "" if row.is_builtin else ", ".join(sources_of(row, servers)) or "custom"
        return [row.title, lines_html([row.slug, origin], "small soft")]

    return [
        Column("Type", "type", "title", cell=name),
        Column("Status", cell=lambda row: verdict_of(row, servers)),
        Column("Description", cell=_description),
        Column("Reads", cell=lambda row: fields_text(row.profile["reads"])),
        Column("Writes", cell=lambda row: fields_text(row.profile["writes"])),
        Column("Drops", cell=_drops),
        Column("Properties", cell=_properties),
        Column("Service time", "service", lambda row: row.service["mean_us"], is_number=True, cell=_service),
    ]


def _description(row: NfType) -> list[str]:
    data = nf_type_data(row)
    return [
        format_html('<div class="field-warning">▲ {}</div>', data["warning"]) if data["warning"] else "",
        lines_html([row.description, data["queries"] and f"Queries: {', '.join(data['queries'])}"]),
        lines_html([row.provenance and f"Source: {row.provenance}"], "soft"),
    ]


def _drops(row: NfType) -> str:
    if not row.profile["drops"]:
        return "never"
    return f"by {fields_text(row.profile['drop_reads'])}" if row.profile["drop_reads"] else "yes"


def _properties(row: NfType) -> str:
    profile = row.profile
    shared = f" ({profile['shared_state']})" if profile["shared_state"] else ""
    headers = [f"{verb} a header" for verb in ("adds", "removes") if profile[f"{verb}_header"]]
    return ", ".join(
        [STATES[profile["state"]] + shared, *headers, *(FLAGS.get(each, each) for each in profile["flags"])]
    )


def _service(row: NfType) -> Cell:
    waits = ", waits" if row.service.get("is_waiting") else ""
    return Cell(latency_text(row.service["mean_us"]), detail=f"SCV {row.service['scv']:g}{waits}")


def _actions(row: NfType) -> list[object]:
    delete = Button("Delete", "DELETE", f"/api/v1/chains/nf-types/{row.slug}/", about=row.title)
    return [action_html("edit", row.slug, "Edit", row.title), None if row.is_builtin else delete]

"""The device list, the device page, and what an enrolment command downloads."""

import shlex
from collections import Counter
from dataclasses import replace
from operator import attrgetter
from typing import Final

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render
from django.utils.cache import add_never_cache_headers
from django.views.decorators.http import require_http_methods, require_safe

from nfvportal.agent.package_script import library_script, program_script
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role, role_required, within_sites
from nfvportal.portal.fleet.agent_archive import agent_archive, agent_sha256
from nfvportal.portal.fleet.agent_signatures import current_signature, signing_keys
from nfvportal.portal.fleet.device_status import CONDITIONS, RANKS, device_lines, role_lines, wires_of
from nfvportal.portal.fleet.forms import DeviceForm
from nfvportal.portal.fleet.update_job import outdated_agents
from nfvportal.portal.inventory.desired import SPECS
from nfvportal.portal.inventory.enrolment import (
    enrolment_commands,
    enrolment_find,
    enrolment_open,
    join_line,
    portal_url,
    unenrolled_devices,
)
from nfvportal.portal.inventory.guided_form import guided_page
from nfvportal.portal.inventory.kernel_needs import capability_lines, kernel_warnings
from nfvportal.portal.inventory.models import Device, DeviceKind
from nfvportal.portal.inventory.selectors import device_list
from nfvportal.portal.inventory.standby import inheritance
from nfvportal.portal.jobs.selectors import job_under_way
from nfvportal.portal.web.pages.listing import Choice, Column, listing_of
from nfvportal.portal.web.rest.table_export import table_response

LISTED: Final = ("pk", "name", "status", "kind", "roles", "site__name", "site__title")
COLUMNS: Final = (
    Column("Device", "name", attrgetter("device.name")),
    Column("State", "state", lambda line: RANKS[line.name]),
    Column("Site", "site", lambda line: line.device.site__title or line.device.site__name),
    Column("Kind", "kind", attrgetter("device.kind")),
    Column("Roles"),
    Column("Details"),
)
CHOICES: Final = (
    Choice("State", "state", "name", {name: name for name in CONDITIONS}),
    Choice("Kind", "kind", attrgetter("device.kind"), {kind: kind for kind in DeviceKind.values}),
    Choice("Role", "role", attrgetter("device.roles"), {role: role for role in sorted(SPECS)}),
)
FIND_IN: Final = tuple(
    attrgetter(path)
    for path in (
        "name",
        "device.name",
        "device.site__name",
        "device.site__title",
        "device.kind",
        "device.roles",
    )
)


@role_required(Role.VIEWER, by_site=True)
def index(request: HttpRequest) -> HttpResponse:
    """Show the number of devices in each state and one page of devices, worst first."""
    devices = within_sites(device_list(), request.user, "site")
    lines = device_lines(devices.values_list(*LISTED, named=True))
    listing = listing_of(request, lines, COLUMNS, find_in=FIND_IN, choices=CHOICES)
    # Only the rows of this page become model instances.
    whole = devices.defer("capabilities", "note").in_bulk([line.device.pk for line in listing.page])
    counts = Counter(line.name for line in lines)
    outdated = set(within_sites(outdated_agents(), request.user, "site").values_list("pk", flat=True))
    shown = {
        "listing": listing,
        "lines": [
            replace(line, device=whole[line.device.pk]) for line in listing.page if line.device.pk in whole
        ],
        "counts": [(name, CONDITIONS[name].chip, count) for name, count in counts.items()],
        "total": len(lines),
        "attention_count": sum(line.needs_attention for line in lines),
        "outdated": outdated,
        "update": job_under_way("inventory.update_agents") if outdated else None,
    }
    return render(request, "inventory/devices.html", shown)


@role_required(Role.ADMIN)
def device_add(request: HttpRequest) -> HttpResponse:
    """Add a device and show its enrolment command."""
    return guided_page(request, DeviceForm)


@require_http_methods(["GET", "POST"])
@role_required(Role.ADMIN)
def enrolment(request: HttpRequest) -> HttpResponse:
    """Offer the enrolment commands of all new devices; a POST generates them and returns them as CSV."""
    if request.method == "POST":
        commands = enrolment_commands(
            portal=portal_url(request), replace="replace" in request.POST, actor=request.user
        )
        if commands:
            rows = [{**row, "command": row["line"]} for row in commands]
            response = table_response("enrolment-commands", ("site", "device", "command"), rows, "csv")
            add_never_cache_headers(response)
            return response
    new_count = unenrolled_devices(with_open_codes=False).count()
    open_count = unenrolled_devices(with_open_codes=True).count() - new_count
    return render(request, "inventory/enrolment.html", {"new_count": new_count, "open_count": open_count})


@role_required(Role.VIEWER, by_site=True)
def device(request: HttpRequest, device_id: int) -> HttpResponse:
    """Show a device's state, roles, interfaces and agent."""
    row = get_object_or_404(within_sites(device_list(), request.user, "site"), pk=device_id)
    return _device_page(request, row)


@require_http_methods(["GET", "POST"])
@role_required(Role.ADMIN)
def device_join(request: HttpRequest, device_id: int) -> HttpResponse:
    """Show the device's page with a new enrolment command. A GET creates none: it keeps that page up to date."""
    row = get_object_or_404(device_list(), pk=device_id)
    if request.method == "GET":
        return _device_page(request, row)
    code = enrolment_open(device=row, actor=request.user)
    return _device_page(request, row, join_line(portal_url(request), code))


def _device_page(request: HttpRequest, row: Device, command: str = "") -> HttpResponse:
    roles = role_lines(row)
    pages = sorted({page for role in roles for page in role.words.pages.values()})
    shown = {
        "device": row,
        "line": device_lines([row])[0],
        "roles": roles,
        "wires": wires_of(row),
        "kernel_lines": capability_lines(row),
        "kernel_warnings": kernel_warnings([row], row.all_roles),
        "about": " ".join([f"device:{row.pk}", *pages]),
        "is_outdated": row.capabilities.get("archive") and row.capabilities["archive"] != agent_sha256(),
        "command": command,
    }
    return render(request, "inventory/device.html", shown)


@require_safe
def join_script(request: HttpRequest, code: str) -> HttpResponse:
    """Return the shell script that makes a machine a device; it says so where the code is good no more."""
    device = enrolment_find(code)
    if device is None:
        return _failing_script(
            "This enrolment command is expired, used or revoked. Generate a new one in the portal."
        )
    try:
        keys = signing_keys()
    except InvalidInputError as error:
        return _failing_script(f"Correct the portal's setting {error}")
    roles = [SPECS[role] for role in (*device.roles, *inheritance(device)[0]) if role in SPECS]
    shown = {
        "device": device.name,
        "portal": portal_url(request),
        "code": code,
        "sha256": agent_sha256(),
        "signing_keys": keys,
        "install_programs": program_script(roles),
        "install_libraries": library_script(roles),
    }
    return render(request, "inventory/join.sh", shown, content_type="text/x-shellscript")


def _failing_script(message: str) -> HttpResponse:
    return HttpResponse(f"echo {shlex.quote(message)} >&2; exit 1\n", content_type="text/x-shellscript")


@require_safe
def agent_signature_file(request: HttpRequest) -> HttpResponse:
    """Return the agent's signature, for devices with a pinned key."""
    signature = current_signature()
    return HttpResponse(signature, content_type="text/plain", status=200 if signature else 404)


@require_safe
def agent_archive_file(request: HttpRequest) -> HttpResponse:
    """Return the agent; its source is no secret."""
    return HttpResponse(agent_archive(), content_type="application/zip")

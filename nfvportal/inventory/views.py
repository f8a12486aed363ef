"""The pages of devices: all of them, those that need somebody first; and one, role by role. And how devices join."""

from typing import Any

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render
from django.views.decorators.http import require_POST, require_safe

from nfvportal.accounts.access import Role, role_required, within_sites
from nfvportal.inventory.agent_archive import agent_archive, agent_sha256
from nfvportal.inventory.device_words import device_lines, lines_verdict, role_lines, wires_of
from nfvportal.inventory.enrolment import (
    enrolment_find,
    enrolment_open,
    join_line,
    portal_url,
)
from nfvportal.inventory.models import Device
from nfvportal.inventory.selectors import device_list
from nfvportal.inventory.update_job import outdated_agents


@role_required(Role.VIEWER, by_site=True)
def index(request: HttpRequest) -> HttpResponse:
    """Show all devices in a line each, or how to enter the first."""
    lines = device_lines(within_sites(device_list(), request.user, "site"))
    outdated = set(within_sites(outdated_agents(), request.user, "site"))
    shown = {"lines": lines, "verdict": lines_verdict(lines), "outdated": outdated}
    return render(request, "inventory/devices.html", shown)


@role_required(Role.VIEWER, by_site=True)
def device(request: HttpRequest, device_id: int) -> HttpResponse:
    """Show what a device should do, what it does, and why they differ."""
    row = get_object_or_404(within_sites(device_list(), request.user, "site"), pk=device_id)
    return render(request, "inventory/device.html", _device_page(row))


@require_POST
@role_required(Role.ADMIN)
def device_join(request: HttpRequest, device_id: int) -> HttpResponse:
    """Show the page of a device with a new line that makes a machine this device."""
    row = get_object_or_404(device_list(), pk=device_id)
    line = join_line(portal_url(request), enrolment_open(device=row, actor=request.user))
    return render(request, "inventory/device.html", {**_device_page(row), "join_line": line})


def _device_page(row: Device) -> dict[str, Any]:
    roles = role_lines(row)
    pages = sorted({page for role in roles for page in role.words.pages.values()})
    return {
        "device": row,
        "line": device_lines([row])[0],
        "roles": roles,
        "wires": wires_of(row),
        "about": " ".join([f"device:{row.pk}", *pages]),
    }


@require_safe
def join_script(request: HttpRequest, code: str) -> HttpResponse:
    """Return the shell script that makes a machine a device; it says so where the code is good no more."""
    device = enrolment_find(code)
    if device is None:
        words = "This line was used, replaced or is older than a day: get a new one from the portal."
        return HttpResponse(f"echo '{words}' >&2; exit 1\n", content_type="text/x-shellscript")
    shown = {
        "device": device.name,
        "portal": portal_url(request),
        "code": code,
        "sha256": agent_sha256(),
    }
    return render(request, "inventory/join.sh", shown, content_type="text/x-shellscript")


@require_safe
def agent_archive_file(request: HttpRequest) -> HttpResponse:
    """Return the agent; its source is no secret."""
    return HttpResponse(agent_archive(), content_type="application/zip")

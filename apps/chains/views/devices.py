"""Pages of attachment points, servers and appliances."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render

from apps.chains.forms import AttachmentForm, ServerForm
from apps.chains.selectors.appliances import appliance_rows
from apps.chains.selectors.devices import ROLE_TITLES, chain_devices, devices_with_role
from apps.chains.services.attachments import roles_remove
from apps.chains.specs import CLASSIFIER_ROLE, SERVER_ROLE, attachment_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.config.changes.pages import object_page
from nfvportal.portal.inventory.guided_form import guided_page
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.pages.listing import Choice, Column, listing_of

DEVICE_COLUMNS = (
    Column("Device", "name", lambda row: row.device.name),
    Column("Status", "status", "status"),
    Column("Role", "role", "role"),
    Column("Site", "site", lambda row: str(row.device.site)),
    Column("Cores", "cores", "cores", is_number=True),
    Column("Interfaces"),
    Column("Details"),
)
APPLIANCE_COLUMNS = (
    Column("Appliance", "name", lambda row: row.appliance.name),
    Column("Status", "status", "status"),
    Column("NF type", "type", lambda row: row.appliance.nf_type),
    Column("Chain", "chain", "chain"),
    Column("Server", "server", lambda row: row.appliance.device.name),
    Column("Interfaces"),
    Column("Probe"),
    Column("Details"),
)


@role_required(Role.VIEWER)
def devices(request: HttpRequest) -> HttpResponse:
    """List the classifier, the servers and the switch, with their readiness."""
    listing = listing_of(
        request,
        chain_devices(),
        DEVICE_COLUMNS,
        find_in=[lambda row: f"{row.device.name} {row.device.site.name} {row.device.site.title}"],
        choices=[Choice("Role", "role", "role", ROLE_TITLES)],
    )
    return render(request, "chains/devices.html", {"listing": listing, **setup_state()})


@role_required(Role.VIEWER)
def appliances(request: HttpRequest) -> HttpResponse:
    """List the instances of appliances with their health."""
    finders = [
        lambda row: f"{row.appliance.name} {row.appliance.nf_type} {row.appliance.device.name} {row.chain}"
    ]
    listing = listing_of(request, appliance_rows(), APPLIANCE_COLUMNS, find_in=finders)
    return render(request, "chains/appliances.html", {"listing": listing})


@role_required(Role.ADMIN)
def appliance(request: HttpRequest, pk: int | None = None) -> HttpResponse:
    """Add, change or delete an instance."""
    return object_page(request, "chains.appliances", pk)


@role_required(Role.ADMIN)
def server_add(request: HttpRequest) -> HttpResponse:
    """Add a chain server and show its enrolment command."""
    return guided_page(request, ServerForm)


@role_required(Role.ADMIN)
def classifier_add(request: HttpRequest) -> HttpResponse:
    """Add an attachment point and show its enrolment command. ``?gateway=`` preselects a device."""
    name = request.GET.get("gateway", "")
    gateway = Device.objects.filter(name=name).first() if name.isprintable() else None
    return guided_page(
        request, AttachmentForm, {"site": gateway.site.name, "gateway": name} if gateway else None
    )


@role_required(Role.ADMIN)
def classifier_edit(request: HttpRequest, device_id: int) -> HttpResponse:
    """Change an attachment point."""
    device = get_object_or_404(devices_with_role(CLASSIFIER_ROLE), pk=device_id)
    return guided_page(request, AttachmentForm, AttachmentForm.initial_of(device))


@role_required(Role.ADMIN)
def classifier_remove(request: HttpRequest, device_id: int) -> HttpResponse:
    """Remove an attachment point, after a confirmation."""
    device = get_object_or_404(devices_with_role(CLASSIFIER_ROLE), pk=device_id)
    error = ""
    if request.method == "POST":
        try:
            roles_remove(device=device, roles=[CLASSIFIER_ROLE, SERVER_ROLE], actor=request.user)
        except InvalidInputError as problem:
            error = str(problem)
        else:
            return redirect("chain-devices")
    return render(request, "chains/attachment_remove.html", {"point": attachment_of(device), "error": error})


def setup_state() -> dict[str, bool]:
    """Return which kinds of devices exist, for ``parts/setup.html``."""
    return {
        "has_classifier": devices_with_role(CLASSIFIER_ROLE).exists(),
        "has_server": devices_with_role(SERVER_ROLE).exists(),
    }

"""Pages of chains. What they show comes over the live stream and REST; a page only says where it is."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render

from apps.chains.forms import ClassifierForm, ServerForm
from apps.chains.selectors import chain_get, plan_data, plan_list, steering_list
from apps.chains.selectors.devices import ROLE_TITLES, chain_devices, devices_with_role
from apps.chains.services.baselines import baseline_pair
from apps.chains.specs import CLASSIFIER_ROLE, SERVER_ROLE
from nfvportal.accounts.access import Role, role_required
from nfvportal.inventory.guided_form import guided_page
from nfvportal.pages.listing import Choice, Column, listing_of

DEVICE_COLUMNS = (
    Column("Device", "name", lambda row: row.device.name),
    Column("Status", "status", "status"),
    Column("Role", "role", "role"),
    Column("Site", "site", lambda row: str(row.device.site)),
    Column("Cores", "cores", "cores", is_number=True),
    Column("Fabric MAC"),
    Column("Details"),
)


@role_required(Role.VIEWER)
def index(request: HttpRequest) -> HttpResponse:
    """List chains, state first."""
    return render(request, "chains/index.html", _setup())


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
    return render(request, "chains/devices.html", {"listing": listing, **_setup()})


@role_required(Role.ADMIN)
def server_add(request: HttpRequest) -> HttpResponse:
    """Add a chain server and show its enrolment command."""
    return guided_page(request, ServerForm)


@role_required(Role.ADMIN)
def classifier_add(request: HttpRequest) -> HttpResponse:
    """Add the classifier and show its enrolment command."""
    return guided_page(request, ClassifierForm)


def _setup() -> dict[str, bool]:
    return {
        "has_classifier": devices_with_role(CLASSIFIER_ROLE).exists(),
        "has_server": devices_with_role(SERVER_ROLE).exists(),
    }


@role_required(Role.VIEWER)
def catalogue(request: HttpRequest) -> HttpResponse:
    """Show the types of network functions and what each does to packets."""
    return render(request, "chains/catalogue.html")


@role_required(Role.VIEWER)
def placement(request: HttpRequest) -> HttpResponse:
    """Show where all chains would run together."""
    return render(request, "chains/placement.html")


@role_required(Role.OPERATOR)
def new(request: HttpRequest) -> HttpResponse:
    """Show an empty drawing board."""
    return render(request, "chains/chain.html", {"chain_name": "", "chain_title": ""})


@role_required(Role.VIEWER)
def chain(request: HttpRequest, name: str) -> HttpResponse:
    """Show one chain: live state, drawing board, plans."""
    row = chain_get(name)
    shown = {
        "chain_name": row.name,
        "chain_title": row.title or row.name,
        "about": f"chain:{row.pk}",
        "is_live": row.deployments.filter(is_active=True).exists(),
        "steering": steering_list(),
        "baseline": baseline_pair(row),
    }
    return render(request, "chains/chain.html", shown)


@role_required(Role.VIEWER)
def plan(request: HttpRequest, plan_id: int) -> HttpResponse:
    """Show one plan with its proof."""
    row = get_object_or_404(plan_list(), pk=plan_id)
    return render(request, "chains/plan.html", {"plan": plan_data(row)})

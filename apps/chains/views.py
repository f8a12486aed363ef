"""Pages of chains. What they show comes over the live stream and REST; a page only says where it is."""

from operator import itemgetter

from django.contrib.auth.models import User
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render

from apps.chains.coverage import coverage_of
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.forms import AttachmentForm, RolloutForm, ServerForm
from apps.chains.models import AttachmentPoint
from apps.chains.rule_specs import has_rule_parameters
from apps.chains.selectors import chain_get, chain_list, chain_rows, plan_data, plan_list, steering_list
from apps.chains.selectors.appliances import appliance_rows
from apps.chains.selectors.devices import ROLE_TITLES, chain_devices, devices_with_role
from apps.chains.selectors.stacking import stacking_of
from apps.chains.services import split_demo
from apps.chains.services.analysis import types_of
from apps.chains.services.attachments import roles_remove
from apps.chains.services.baselines import baseline_pair
from apps.chains.services.detections import SIGNATURE_MATCHED
from apps.chains.services.rollouts import rollout_begin
from apps.chains.specs import CLASSIFIER_ROLE, SERVER_ROLE, attachment_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.alarms.selectors import alarm_list
from nfvportal.portal.config.changes.pages import object_page
from nfvportal.portal.demo.demo import is_demo
from nfvportal.portal.inventory.guided_form import guided_page
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.standby import standbys_with
from nfvportal.portal.jobs.models import Job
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
COPY_COLUMNS = (
    Column("Copy", "name", itemgetter("name")),
    Column("Attachment point", "attachment", itemgetter("attachment")),
    Column("Status", "status", itemgetter("status")),
    Column("Alarms", "alarms", itemgetter("alarm_count"), is_number=True),
    Column("Network functions"),
)


@role_required(Role.VIEWER)
def index(request: HttpRequest) -> HttpResponse:
    """List chains, state first."""
    return render(request, "chains/index.html", {**_setup(), "is_demo": is_demo()})


@role_required(Role.OPERATOR)
def split_signature(request: HttpRequest) -> HttpResponse:
    """Start the demo's split-signature case, or show its latest result."""
    if not is_demo():
        return redirect("chains")
    if request.method == "POST":
        assert isinstance(request.user, User)
        split_demo.demo_start(request.user)
        return redirect("chain-split-demo")
    shown = {
        "parts": split_demo.PARTS,
        "job": Job.objects.filter(kind=split_demo.JOB).order_by("created_at").last(),
        "matches": alarm_list(kind=SIGNATURE_MATCHED).filter(subject=split_demo.AWARE),
    }
    return render(request, "chains/split_demo.html", shown)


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
    """Add an attachment point and show its enrolment command."""
    return guided_page(request, AttachmentForm)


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


@role_required(Role.OPERATOR)
def rollout(request: HttpRequest, name: str) -> HttpResponse:
    """List the copies of a chain, with the form that rolls it out."""
    row, form = chain_get(name), RolloutForm(request.POST if request.method == "POST" else None)
    if form.is_valid():
        assert isinstance(request.user, User)
        try:
            job = rollout_begin(chain=row, user=request.user, **form.cleaned_data)
        except InvalidInputError as error:
            form.add_error("devices", error.limit if error.field == "devices" else str(error))
        else:
            return redirect(f"/jobs/{job.pk}/")
    copies = list(chain_list().filter(definition__copy_of=row.name))
    rows = [
        {**state, "attachment": copy.definition["attachment"]}
        for copy, state in zip(copies, chain_rows(copies), strict=True)
    ]
    listing = listing_of(request, rows, COPY_COLUMNS, find_in=[itemgetter("name"), itemgetter("status")])
    return render(request, "chains/rollout.html", {"chain": row, "form": form, "listing": listing})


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
    return render(request, "chains/chain.html", {"chain_name": "", "chain_title": "", **_attachment_points()})


def _attachment_points() -> dict[str, list[str]]:
    names = devices_with_role(CLASSIFIER_ROLE).order_by("name").values_list("name", flat=True)
    return {"attachment_points": list(names)}


@role_required(Role.VIEWER)
def chain(request: HttpRequest, name: str) -> HttpResponse:
    """Show one chain: live state, drawing board, plans."""
    row = chain_get(name)
    rule_types = {one.slug for one in types_of(row.definition) if has_rule_parameters(one)}
    live = row.deployments.filter(is_active=True).first()
    point = live and AttachmentPoint.objects.filter(device=live.device_ids.get(CLASSIFIER)).first()
    shown = {
        "chain_name": row.name,
        "chain_title": row.title or row.name,
        "about": f"chain:{row.pk}",
        "is_live": live is not None,
        "site_id": live
        and Device.objects.filter(pk=live.device_ids.get(CLASSIFIER)).values_list("site", flat=True).first(),
        "active_standby": point
        and standbys_with(CLASSIFIER_ROLE).filter(standby_for=point.device_id, has_taken_over=True).first(),
        "skipped_networks": list(coverage_of(point).skipped) if point else [],
        "rule_nfs": [nf["name"] for nf in row.definition["nfs"] if nf["type"] in rule_types],
        "steering": steering_list(),
        "baseline": baseline_pair(row),
        "managed": getattr(row, "managed", None),
        "stacking": stacking_of(row) if hasattr(row, "managed") else None,
        "copy_of": row.definition.get("copy_of", ""),
        **_attachment_points(),
    }
    return render(request, "chains/chain.html", shown)


@role_required(Role.VIEWER)
def plan(request: HttpRequest, plan_id: int) -> HttpResponse:
    """Show one plan with its proof."""
    row = get_object_or_404(plan_list(), pk=plan_id)
    return render(request, "chains/plan.html", {"plan": plan_data(row)})

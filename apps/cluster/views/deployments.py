"""The pages that deploy a cluster and manage its members and clients."""

from typing import Any

from django import forms
from django.core.validators import validate_ipv4_address
from django.db import transaction
from django.http import Http404, HttpRequest, HttpResponse, JsonResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.urls import reverse
from django.views.decorators.http import require_POST

from apps.cluster.engine.repair_results import RELAY_PORT
from apps.cluster.models import ClusterKind, Deployment, DeploymentClient
from apps.cluster.services import deployments
from apps.cluster.services.deployment_clients import client_issue, client_revoke, connection_download
from apps.cluster.services.restores import snapshot_request, snapshot_restore
from apps.cluster.services.rotation import rotation_finish, rotation_start
from apps.cluster.specs import probe_port
from apps.cluster.specs.deployments import deployment_list, deployment_status, permission_warning
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.inventory.guided_form import (
    Added,
    GuidedForm,
    Step,
    device_with_roles,
    guided_page,
    site_field,
)
from nfvportal.portal.inventory.models import Device, DeviceKind

# The buttons without a form, by their action.
COMMANDS = {
    "snapshot": snapshot_request,
    "start_rotation": rotation_start,
    "finish_rotation": rotation_finish,
}


class DeployForm(GuidedForm):
    """A new cluster and its devices."""

    heading = "Deploy a cluster"
    intro = "Start a replicated key-value store on your devices. The portal secures and monitors it."
    manual = "cluster/service.md"
    submit = "Deploy"
    steps = (
        Step("Cluster", ["name", "backend", "port"]),
        Step("Members", ["members", "site"], "Three members tolerate one failure, and five tolerate two."),
    )

    name = forms.SlugField(max_length=64)
    backend = forms.ChoiceField(choices=deployments.BACKENDS)
    port = forms.IntegerField(
        label="Client port",
        required=False,
        min_value=1,
        max_value=65_534,
        help_text="Optional. etcd's peers use the next port.",
    )
    members = forms.CharField(
        label="Devices",
        max_length=2000,
        widget=forms.Textarea({"rows": 5, "spellcheck": "false", "placeholder": "store-1 192.0.2.11"}),
        help_text="One per line. Add its IPv4 address if the device is new or has several.",
    )
    site = site_field(
        required=False, label="Site of new devices", help_text="Leave empty if all devices exist."
    )

    def clean_members(self) -> list[tuple[str, str]]:
        """Return each device's name and address, which may be empty."""
        members = []
        for line in self.cleaned_data["members"].splitlines():
            if words := line.replace(",", " ").split():
                name, address = words[0], " ".join(words[1:])
                try:
                    if address:
                        validate_ipv4_address(address)
                except forms.ValidationError as error:
                    raise forms.ValidationError(
                        f"{address} is not an IPv4 address. List one device per line."
                    ) from error
                members.append((name, address))
        return members

    def add(self, actor: Any) -> Added:
        """Deploy the cluster."""
        given = self.cleaned_data
        members = [
            {"device": self._device(name, actor), "address": address} for name, address in given["members"]
        ]
        row = deployments.deployment_create(
            name=given["name"], backend=given["backend"], port=given["port"], members=members, actor=actor
        )
        ports = f"TCP and UDP port {row.port}"
        if row.backend == ClusterKind.ETCD:
            ports = f"TCP ports {row.port} and {row.port + 1}"
        notes = [
            f"Allow {ports} between the members, and UDP ports {probe_port(row.cluster)} (probes) and "
            f"{RELAY_PORT} (relays). Relay traffic is unauthenticated, so admit only members.",
            f"Allow port {row.port} from clients. Add a client and download its connection file.",
        ]
        devices, url = [member["device"] for member in members], reverse("cluster_deployment", args=[row.pk])
        return Added(f"Cluster {row.name} is being deployed", devices, url, "Open the deployment", notes)

    def _device(self, name: str, actor: Any) -> Device:
        if device := Device.objects.filter(name=name).first():
            return device
        if not (site := self.cleaned_data["site"]):
            raise InvalidInputError("members", f"There is no device {name}. To create it, name its site.")
        return device_with_roles(
            name=name,
            site=site,
            kind=DeviceKind.CONTROLLER,
            roles=deployments.ROLES,
            actor=actor,
            field="members",
        )


class ClientForm(forms.ModelForm[DeploymentClient]):
    """A new client."""

    class Meta:
        model = DeploymentClient
        fields = ("name", "prefix", "is_read_only", "allows_nfs")


class ReplaceForm(forms.Form):
    """The replacement of a member."""

    member = forms.ModelChoiceField(Device.objects.none(), to_field_name="name", label="Member on")
    device = forms.ModelChoiceField(
        Device.objects.only("name"),
        to_field_name="name",
        label="New device",
        help_text="Choose the same device if it has lost its data.",
    )
    address = forms.GenericIPAddressField(
        protocol="IPv4", required=False, help_text="Needed if the device is not enrolled or has several."
    )

    def __init__(self, deployment: Deployment, data: Any = None) -> None:
        super().__init__(data)
        field = self.fields["member"]
        assert isinstance(field, forms.ModelChoiceField)
        field.queryset = Device.objects.filter(pk__in=deployment.members.values("device"))


class SwitchForm(forms.Form):
    """The choice of a P4 switch."""

    switch = forms.ModelChoiceField(
        Device.objects.only("name"),
        to_field_name="name",
        required=False,
        empty_label="None",
        help_text="A device that has a link to each member. Its agent then bridges all its linked interfaces that "
        "have no IPv4 address.",
    )


class ScheduleForm(forms.ModelForm[Deployment]):
    """The schedule of snapshots."""

    class Meta:
        model = Deployment
        fields = ("snapshot_minutes", "snapshots_kept")


class RestoreForm(forms.Form):
    """The choice of a snapshot, and the confirmation."""

    snapshot = forms.ChoiceField(help_text="Only those on devices whose agents are reporting.")
    confirmation = forms.CharField(label="Type the cluster's name to confirm", max_length=64)

    def __init__(self, deployment: Deployment, data: Any = None) -> None:
        super().__init__(data, auto_id="id_restore_%s")
        self._stored = {
            f"{one.device.name}/{one.name}": one
            for one in deployment_status(deployment).snapshots
            if one.is_reachable
        }
        field = self.fields["snapshot"]
        assert isinstance(field, forms.ChoiceField)
        field.choices = [
            (key, f"{one.taken_at:%Y-%m-%d %H:%M:%S} UTC on {one.device.name}")
            for key, one in self._stored.items()
        ]

    def clean(self) -> dict[str, Any]:
        """Return the arguments of ``snapshot_restore``."""
        chosen = self._stored.get(self.cleaned_data.get("snapshot", ""))
        return self.cleaned_data | ({"device": chosen.device, "snapshot": chosen.name} if chosen else {})


class DeleteForm(forms.Form):
    """The confirmation of a deletion."""

    confirmation = forms.CharField(label="Type the cluster's name to confirm", max_length=64)


@role_required(Role.ADMIN)
def deploy(request: HttpRequest) -> HttpResponse:
    """Deploy a cluster."""
    return guided_page(request, DeployForm)


@role_required(Role.VIEWER)
def deployment(request: HttpRequest, pk: int) -> HttpResponse:
    """Show the members and clients of a deployed cluster."""
    return _page(request, get_object_or_404(deployment_list(), pk=pk), {})


@role_required(Role.ADMIN)
@require_POST
def deployment_change(request: HttpRequest, pk: int) -> HttpResponse:
    """Handle the forms of a deployment's page."""
    row, action = get_object_or_404(deployment_list(), pk=pk), request.POST.get("action", "issue")
    if action in ("download", "revoke"):
        client = get_object_or_404(row.clients, name=request.POST.get("client", ""))
        if action == "revoke":
            client_revoke(client=client, actor=request.user)
            return redirect("cluster_deployment", pk)
        headers = {"Content-Disposition": f'attachment; filename="{row.name}-{client.name}.json"'}
        content = connection_download(client=client, actor=request.user)
        return JsonResponse(content, headers=headers, json_dumps_params={"indent": 2})
    form = _forms(row, request.POST).get(action)
    if form is None:
        raise Http404("unknown action")
    if form.is_valid():
        try:
            return _submit(request, row, action, form.cleaned_data)
        except InvalidInputError as error:
            form.add_error(
                *((error.field, error.limit) if error.field in form.fields else (None, str(error)))
            )
    return _page(request, row, {action: form})


@transaction.atomic
def _submit(request: HttpRequest, row: Deployment, action: str, fields: dict[str, Any]) -> HttpResponse:
    if action == "delete":
        if fields["confirmation"] != row.name:
            raise InvalidInputError("confirmation", f"Type {row.name} to delete the cluster.")
        deployments.deployment_update(deployment=row, fields={"is_protected": False}, actor=request.user)
        deployments.deployment_delete(deployment=row, actor=request.user)
        return redirect("cluster")
    if action == "replace":
        deployments.member_replace(deployment=row, **fields, actor=request.user)
    elif action == "restore":
        snapshot_restore(deployment=row, **fields, actor=request.user)
    elif action in COMMANDS:
        COMMANDS[action](deployment=row, actor=request.user)
    elif action in ("switch", "schedule"):
        deployments.deployment_update(deployment=row, fields=fields, actor=request.user)
    else:
        client_issue(deployment=row, **fields, actor=request.user)
    return redirect("cluster_deployment", row.pk)


def _forms(row: Deployment, data: Any = None) -> dict[str, forms.BaseForm]:
    return {
        "issue": ClientForm(data),
        "replace": ReplaceForm(row, data),
        "switch": SwitchForm(data, initial={"switch": row.switch}),
        "schedule": ScheduleForm(
            data, initial={name: getattr(row, name) for name in ScheduleForm.Meta.fields}
        ),
        "restore": RestoreForm(row, data),
        **{action: forms.Form(data) for action in COMMANDS},
        "delete": DeleteForm(data),
    }


def _page(request: HttpRequest, row: Deployment, rejected: dict[str, forms.BaseForm]) -> HttpResponse:
    context = {
        "deployment": row,
        "is_etcd": row.backend == ClusterKind.ETCD,
        "status": deployment_status(row),
        "permission_warning": permission_warning(row),
        "clients": row.clients.defer("secrets"),
        "forms": _forms(row) | rejected,
    }
    return render(request, "cluster/deployment.html", context)

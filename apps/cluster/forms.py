"""The forms that add and edit a cluster, its devices and the links between its switches."""

from collections.abc import Mapping
from typing import Any, ClassVar, Final

from django import forms
from django.urls import reverse

from apps.cluster.agent.drivers.etcd import ROOT_NEEDED
from apps.cluster.agent.relay.tunnel import PORT as RELAY_PORT
from apps.cluster.mapping import SWITCH_ROLE, missing_links
from apps.cluster.models import Cluster, ClusterKind
from apps.cluster.services.clusters import EDITABLE, SECRETS, cluster_save
from apps.cluster.specs import ROLE, probe_port
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.guided_form import Added, GuidedForm, Step, device_with_roles, site_field
from nfvportal.portal.inventory.models import Device, DeviceKind, Interface, Link, LinkKind
from nfvportal.portal.inventory.services import Actor, entity_save
from nfvportal.portal.inventory.tables.table_admin import WordsField
from nfvportal.portal.web.pages.fields import RateField

# TABLE: form field -> the kind and the role of the devices that it names.
DEVICE_FIELDS: Final = {"hosts": (DeviceKind.CONTROLLER, ROLE), "switches": (DeviceKind.SWITCH, SWITCH_ROLE)}
HOSTS_HELP: Final = "A device name for each machine that runs a member, such as etcd-1 etcd-2 etcd-3."
CLUSTER_STEPS: Final = (
    Step("Cluster", ["name", "kind", "endpoints", "tries_writes"]),
    Step(
        "Credentials",
        ["ca_certificate", "client_certificate", "client_key", "user", "password"],
        "Only if the cluster requires them. The key and the password are encrypted at rest and never shown.",
    ),
)


def _pem_box() -> forms.Textarea:
    return forms.Textarea({"rows": 3, "spellcheck": "false"})


class ClusterAddForm(forms.ModelForm[Cluster], GuidedForm):
    """A cluster and the hosts of its members."""

    heading = "Add a cluster"
    intro = "Monitor an existing etcd, OVSDB, OpenDaylight or ONOS cluster."
    manual = "cluster/guide.md#add-the-cluster"
    steps = (
        *CLUSTER_STEPS,
        Step(
            "Agents",
            ["site", "hosts"],
            "Optional. Agents on the members' hosts probe the paths between members and can relay traffic.",
        ),
    )

    site = site_field(required=False)
    hosts = forms.CharField(label="Member hosts", required=False, max_length=2000, help_text=HOSTS_HELP)
    client_key = forms.CharField(
        required=False, max_length=100_000, widget=_pem_box(), help_text="PEM, without a passphrase."
    )
    # Browsers must not fill in the portal's own password: it would be sent to the cluster.
    password = forms.CharField(
        required=False,
        max_length=1000,
        strip=False,
        widget=forms.PasswordInput({"autocomplete": "new-password"}),
    )

    class Meta:
        model = Cluster
        fields = EDITABLE
        help_texts: ClassVar = {
            "kind": "etcd 3.6, ONOS and Atomix are tested only against responses rebuilt from their source code. "
            "To monitor the quorum of ONOS, add its Atomix nodes as a second cluster.",
            "user": f"With authentication enabled, etcd 3.5.28 and later need a user; {ROOT_NEEDED}.",
        }
        field_classes: ClassVar = {"endpoints": WordsField}
        widgets: ClassVar = {"ca_certificate": _pem_box(), "client_certificate": _pem_box()}

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        if isinstance(kind := self.fields.get("kind"), forms.ChoiceField):
            # Only deployed members of this kind have a status port.
            kind.choices = [choice for choice in ClusterKind.choices if choice[0] != ClusterKind.RAFT]

    def add(self, actor: Actor) -> Added:
        """Add the cluster and the devices."""
        secrets = {name: self.cleaned_data[name] for name in SECRETS}
        cluster = cluster_save(cluster=self.instance, secrets=secrets, actor=actor)
        devices = _devices_add(self.cleaned_data, actor)
        notes = [
            f"Before enrolling, allow UDP ports {probe_port(cluster)} (probes) and {RELAY_PORT} (relays) between the "
            "members. Blocked probes look like a partition.",
            "Check that each member shows its agent on the cluster's page.",
        ]
        url = reverse("cluster_one", args=[cluster.pk])
        return Added(
            f"Cluster {cluster.name} added", devices, url, "Open the cluster", notes if devices else ()
        )


class DevicesForm(GuidedForm):
    """Member hosts and switches of one site."""

    heading = "Add cluster devices"
    intro = "Add the devices of one site. The portal matches them to clusters by their addresses."
    manual = "cluster/guide.md#protect-the-control-network"
    steps = (Step("Devices", ["site", "hosts", "switches"], "An existing device keeps its other roles."),)

    site = site_field()
    hosts = forms.CharField(label="Member hosts", required=False, max_length=2000, help_text=HOSTS_HELP)
    switches = forms.CharField(
        required=False, max_length=7000, help_text="A device name for each Linux router between the members."
    )

    def add(self, actor: Actor) -> Added:
        """Add the devices."""
        devices = _devices_add(self.cleaned_data, actor)
        if not devices:
            raise InvalidInputError("hosts", "Name at least one member host or switch.")
        if _names(self.cleaned_data["switches"]):
            notes = ["When all switches are enrolled, add the links between them."]
            return Added("Devices added", devices, reverse("cluster_links_add"), "Add links", notes)
        return Added("Devices added", devices, reverse("cluster"), "Open clusters")


class LinksForm(GuidedForm):
    """The links between switches, detected from the addresses that their agents reported."""

    heading = "Add control links"
    intro = "The portal proposes a link wherever exactly two enrolled switches share an IPv4 subnet."
    manual = "cluster/guide.md#protect-the-control-network"
    steps = (Step("Links", ["links", "capacity_mbps"]),)

    links = forms.MultipleChoiceField(widget=forms.CheckboxSelectMultiple)
    capacity_mbps = RateField(
        label="Bandwidth (Mbit/s)",
        initial="1000",
        unit_bps=10**6,
        help_text="For the inventory; it does not affect the routes.",
    )

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._ends = {f"{a.pk}-{b.pk}": (a, b) for a, b in missing_links()}
        field = self.fields["links"]
        assert isinstance(field, forms.MultipleChoiceField)
        field.choices = [(key, f"{a} and {b}") for key, (a, b) in self._ends.items()]
        field.initial = [*self._ends]
        field.help_text = (
            "Clear any link that must not carry cluster traffic, such as a management network."
            if self._ends
            else "No new link was detected. Enrol the switches first."
        )

    def add(self, actor: Actor) -> Added:
        """Add the chosen links."""
        capacity_bps = self.cleaned_data["capacity_mbps"]  # RateField cleans to bit/s
        for key in dict.fromkeys(self.cleaned_data["links"]):
            a, b = self._ends[key]
            link = Link(name=_link_name(a, b), kind=LinkKind.CONTROL, a=a, b=b, capacity_bps=capacity_bps)
            entity_save(entity=link, actor=actor)
        notes = ["Open the cluster's Network tab and choose Protect."]
        return Added("Links added", (), reverse("cluster"), "Open clusters", notes)


def _link_name(a: Interface, b: Interface) -> str:
    """Return the names of both switches, numbered if a link already has that name."""
    stem = f"{a.device.name}-{b.device.name}"[:60].rstrip("._-")
    taken = set(Link.objects.filter(name__startswith=stem).values_list("name", flat=True))
    names = (stem, *(f"{stem}-{number}" for number in range(2, len(taken) + 2)))
    return next(name for name in names if name not in taken)


def _names(text: str) -> list[str]:
    return text.replace(",", " ").split()


def _devices_add(fields: Mapping[str, Any], actor: Actor) -> list[Device]:
    """Give the named devices their roles; those that do not exist are created."""
    named = [(field, name) for field in DEVICE_FIELDS for name in _names(fields.get(field, ""))]
    if named and not fields["site"]:
        raise InvalidInputError("site", "Name the site of the member hosts.")
    devices = []
    for field, name in named:
        kind, role = DEVICE_FIELDS[field]
        devices.append(
            device_with_roles(
                name=name, site=fields["site"], kind=kind, roles=[role], actor=actor, field=field
            )
        )
    return devices

"""Configuration sections of ``cluster``: clusters and their route protection."""

from collections import defaultdict
from collections.abc import Mapping

from django import forms
from django.db.models import Q, QuerySet
from rest_framework import serializers

from apps.cluster.api.serializers import ClusterSerializer, ProtectSerializer
from apps.cluster.engine.repairs import CARRIED_OUT
from apps.cluster.forms import CLUSTER_STEPS
from apps.cluster.mapping import access_of
from apps.cluster.models import Cluster
from apps.cluster.services.clusters import (
    EDITABLE,
    NEEDED_FOR,
    SECRETS,
    cluster_delete,
    cluster_fields,
    cluster_save,
    probe_port_set,
    probe_ports_free,
)
from apps.cluster.services.protections import protection_request, protection_undo
from apps.cluster.services.repairs import relays_prepare, repair_allow
from apps.cluster.specs import PORT_COUNT, PORT_FIRST, probe_port
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role
from nfvportal.portal.accounts.sealing import can_unseal
from nfvportal.portal.config.section import Actor, Data, Section
from nfvportal.portal.web.pages import widgets
from nfvportal.portal.web.pages.form_layout import Step


class ClusterConfigSerializer(ClusterSerializer):
    """A cluster with its automatic repairs and its probe port."""

    automatic_repairs = serializers.ListField(
        child=serializers.ChoiceField(choices=[kind.action for kind in CARRIED_OUT]),
        required=False,
        help_text="The repair actions that the portal applies automatically when client requests fail.",
    )
    prepares_relays = serializers.BooleanField(
        required=False,
        help_text="Whether the agents run the automatic relay without the portal, within about a second.",
    )
    probe_port = serializers.IntegerField(
        required=False,
        min_value=PORT_FIRST,
        max_value=PORT_FIRST + PORT_COUNT - 1,
        help_text="UDP port of the probes between members. Allocated if omitted.",
    )

    class Meta(ClusterSerializer.Meta):
        fields = (*ClusterSerializer.Meta.fields, "automatic_repairs", "prepares_relays", "probe_port")


class ProtectionConfigSerializer(ProtectSerializer):
    """The goals of a cluster's route protection."""

    cluster = serializers.SlugRelatedField(slug_field="name", queryset=Cluster.objects.all())


def monitoring_save(cluster: Cluster, fields: Data, actor: Actor) -> None:
    """Save the probe port and the automatic repairs of a monitored or deployed cluster, if they are given."""
    if fields.get("probe_port") is not None:
        probe_port_set(cluster=cluster, port=fields["probe_port"], actor=actor)
    if "prepares_relays" in fields:
        relays_prepare(cluster=cluster, is_prepared=fields["prepares_relays"], actor=actor)
    for kind in CARRIED_OUT if "automatic_repairs" in fields else ():
        is_allowed = kind.action in fields["automatic_repairs"]
        repair_allow(cluster=cluster, repair=kind.value, is_allowed=is_allowed, actor=actor)


class Clusters(Section):
    """Monitored clusters. Their members are discovered, not configured."""

    serializer = ClusterConfigSerializer
    secrets = SECRETS
    bound_secrets = ("password",)
    unordered = ("automatic_repairs",)
    reads = Role.VIEWER
    bound_to = ("endpoints", "ca_certificate")
    manual = "cluster/guide.md#add-the-cluster"
    steps = (
        *CLUSTER_STEPS,
        Step(
            "Repairs",
            ["automatic_repairs", "prepares_relays", "probe_port"],
            "Changing the kind or the endpoints resets the member list, the relays and the automatic repairs.",
        ),
    )
    loses = "history and relays"

    def rows(self) -> QuerySet[Cluster]:
        """Return the clusters that the portal did not deploy."""
        return Cluster.objects.filter(deployment=None)

    def represent(self, row: Cluster) -> Data:
        """Return the cluster with the secrets that it has."""
        access = access_of(row) if can_unseal(row.secrets_sealed) else None
        return {
            **cluster_fields(row),
            **{name: secret for name in SECRETS if (secret := getattr(access, name, ""))},
            "automatic_repairs": [kind.action for kind in CARRIED_OUT if kind in row.automatic],
            "prepares_relays": row.prepares_relays,
            "probe_port": probe_port(row),
        }

    def save(self, row: Cluster | None, fields: Data) -> Cluster:
        """Save the cluster, then its port and its automatic repairs."""
        cluster = row or Cluster()
        if row is None:
            # The default follows from the row's ID, which differs between a diff and the apply.
            cluster.fixed_probe_port = fields.get("probe_port") or min(
                probe_ports_free(cluster), default=None
            )
        for name in fields.keys() & EDITABLE:
            setattr(cluster, name, fields[name])
        secrets = {name: fields[name] for name in fields.keys() & SECRETS}
        for name, needed in NEEDED_FOR.items():
            if secrets.get(name) and not getattr(cluster, needed):
                raise InvalidInputError(name, f"needs {needed}")
        cluster_save(cluster=cluster, secrets=secrets, actor=self.actor)
        monitoring_save(cluster, fields, self.actor)
        return self.rows().get(pk=cluster.pk)

    def delete(self, row: Cluster) -> None:
        """Stop monitoring the cluster."""
        cluster_delete(cluster=row, actor=self.actor)

    def check(self) -> None:
        """Warn about clusters with the same probe port."""
        names = defaultdict(list)
        for cluster in Cluster.objects.all():
            names[probe_port(cluster)].append(cluster.name)
        self.warnings += [
            f"{', '.join(sharing)} have the same probe_port {port}, so they must not share a host"
            for port, sharing in names.items()
            if len(sharing) > 1
        ]

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """A key has several lines."""
        return {"client_key": widgets.SecretField(widget=forms.Textarea({"rows": 3, "spellcheck": "false"}))}

    def page_of(self, row: Cluster) -> str:
        """Return its page."""
        return f"/cluster/{row.pk}/"


class RouteProtections(Section):
    """Fast-failover routes between the members of a cluster."""

    serializer = ProtectionConfigSerializer
    key = ("cluster",)
    key_lookup = "name"
    covers = ("cluster.Protection",)
    reads, writes = Role.VIEWER, Role.OPERATOR
    title = "route protection"
    fixed = ("cluster",)

    def rows(self) -> QuerySet[Cluster]:
        """Return the clusters with a protection that is requested or in force, except by an automatic repair."""
        is_configured = Q(requested_protection__isnull=False) | Q(protection__applied_by__gt="")
        return Cluster.objects.filter(is_configured).select_related("protection")

    def represent(self, row: Cluster) -> Data:
        """Return the goals; the routes are planned from them."""
        goals = row.requested_protection or vars(row.protection)
        return {"cluster": row.name, "failures": goals["failures"], "extra_ms": goals["extra_ms"]}

    def save(self, row: Cluster | None, fields: Data) -> Cluster:
        """Plan and install the routes, now or once the cluster has responded."""
        protection_request(**(self.represent(row) if row else {}) | fields, actor=self.actor)
        saved = self.rows().get(pk=fields["cluster"].pk)
        if saved.requested_protection:
            self.warnings.append(f"{saved.name} is protected once its members have responded")
        return saved

    def delete(self, row: Cluster) -> None:
        """Remove the routes."""
        protection_undo(cluster=row, actor=self.actor)

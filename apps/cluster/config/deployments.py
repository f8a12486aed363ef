"""Configuration sections for deployed clusters and their clients. Credentials are generated, and never exported."""

from collections.abc import Mapping

from django import forms
from django.db.models import QuerySet
from rest_framework import serializers

from apps.cluster.api.deployments import ClusterClientSerializer, ClusterDeploymentSerializer
from apps.cluster.config import monitoring_save
from apps.cluster.engine.repairs import CARRIED_OUT
from apps.cluster.models import Cluster, Deployment, DeploymentClient
from apps.cluster.services.clusters import probe_ports_free
from apps.cluster.services.deployment_clients import client_issue, client_revoke, client_update
from apps.cluster.services.deployments import ROLES, deployment_create, deployment_delete, deployment_update
from apps.cluster.specs import probe_port
from apps.cluster.specs.deployments import deployment_list
from apps.cluster.specs.p4 import P4_ROLE
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role
from nfvportal.portal.config.section import Data, Section


class DeploymentConfigSerializer(ClusterDeploymentSerializer):
    """A deployed cluster with the settings of its monitoring."""

    automatic_repairs = serializers.ListField(
        child=serializers.ChoiceField(choices=[kind.action for kind in CARRIED_OUT]),
        required=False,
        help_text="As in cluster.clusters.",
    )
    prepares_relays = serializers.BooleanField(
        source="cluster.prepares_relays", required=False, help_text="As in cluster.clusters."
    )
    probe_port = serializers.IntegerField(required=False, help_text="As in cluster.clusters.")

    class Meta(ClusterDeploymentSerializer.Meta):
        fields = (
            *ClusterDeploymentSerializer.Meta.fields,
            "automatic_repairs",
            "prepares_relays",
            "probe_port",
        )


class Deployments(Section):
    """Clusters that the portal runs on devices."""

    serializer = DeploymentConfigSerializer
    audit = "cluster.deployment_{}"
    audit_subject = "{row.name}"
    key_lookup = "cluster__name"
    unordered = ("offloads", "automatic_repairs")
    covers = ("cluster.DeploymentMember",)
    reads = Role.VIEWER
    title = "deployed cluster"
    fixed = ("name", "backend")
    loses = "data, credentials and history"

    def rows(self) -> QuerySet[Deployment]:
        """Return all deployments."""
        return deployment_list()

    def represent(self, row: Deployment) -> Data:
        """Return the deployment with the settings of its monitoring."""
        repairs = [kind.action for kind in CARRIED_OUT if kind in row.cluster.automatic]
        return {**super().represent(row), "automatic_repairs": repairs, "probe_port": probe_port(row.cluster)}

    def save(self, row: Deployment | None, fields: Data) -> Deployment:
        """Deploy or change the cluster."""
        # If the roles were added here, the next apply of the devices would remove them and stop the cluster.
        for member in fields.get("members", ()):
            if not set(ROLES) <= set(member["device"].roles):
                raise InvalidInputError(
                    "members", f"{member['device']} needs the roles {' and '.join(ROLES)}"
                )
        if (switch := fields.get("switch")) and P4_ROLE not in switch.roles:
            raise InvalidInputError("switch", f"{switch} needs the role {P4_ROLE}")
        monitoring = {name: fields.pop(name) for name in fields.keys() & {"automatic_repairs", "probe_port"}}
        monitoring |= fields.pop("cluster", {})
        if row is None:
            row = deployment_create(**fields, actor=self.actor)
            # The default follows from the row's ID, which differs between a diff and the apply.
            monitoring.setdefault("probe_port", min(probe_ports_free(row.cluster), default=None))
        else:
            row = deployment_update(deployment=row, fields=fields, actor=self.actor)
        monitoring_save(row.cluster, monitoring, self.actor)
        return self.rows().get(pk=row.pk)

    def delete(self, row: Deployment) -> None:
        """Stop the cluster, unless it is protected."""
        deployment_delete(deployment=row, actor=self.actor)

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Return the field whose default is the cluster's."""
        return {"prepares_relays": forms.BooleanField(initial=Cluster().prepares_relays)}

    def page_of(self, row: Deployment) -> str:
        """Return its page."""
        return f"/cluster/deployments/{row.pk}/"


class Clients(Section):
    """Clients of deployed clusters."""

    serializer = ClusterClientSerializer
    audit = "cluster.client_{}"
    key = ("cluster", "name")
    key_lookup = "deployment__cluster__name"
    reads = Role.VIEWER
    title = "cluster client"
    fixed = ("cluster", "name")
    loses = "credentials, which stay revoked"

    def rows(self) -> QuerySet[DeploymentClient]:
        """Return all clients."""
        return DeploymentClient.objects.select_related("deployment__cluster")

    def save(self, row: DeploymentClient | None, fields: Data) -> DeploymentClient:
        """Issue credentials, or change the client."""
        if row is None:
            return client_issue(**fields, actor=self.actor)
        return client_update(client=row, fields=fields, actor=self.actor)

    def delete(self, row: DeploymentClient) -> None:
        """Revoke the credentials."""
        client_revoke(client=row, actor=self.actor)

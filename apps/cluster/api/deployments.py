"""REST for deployed clusters and their clients."""

from collections.abc import Mapping
from typing import Any

from django.http import HttpResponse
from django.utils.http import content_disposition_header
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import extend_schema, extend_schema_field
from rest_framework import serializers
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response

from apps.cluster.models import Deployment, DeploymentClient
from apps.cluster.services import deployments
from apps.cluster.services.deployment_clients import (
    connection_download,
)
from apps.cluster.services.restores import snapshot_request, snapshot_restore
from apps.cluster.services.rotation import rotation_finish, rotation_start
from apps.cluster.specs.deployments import deployment_status
from apps.cluster.specs.p4 import p4_archive
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.rest.fields import PortField
from nfvportal.portal.web.rest.permissions import ViewerReadsAdminWrites
from nfvportal.portal.web.rest.strict import StrictModelSerializer, StrictSerializer, check_filters
from nfvportal.portal.web.rest.views import EditViewSet, tagged


class ClusterServerSerializer(StrictSerializer):
    """Where a member runs."""

    device = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())
    address = serializers.IPAddressField(
        protocol="IPv4", required=False, help_text="Default: the device's only IPv4 address."
    )

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        """Require the device in a partial update too."""
        if "device" not in attrs:
            raise serializers.ValidationError({"device": "is required"})
        return attrs


class ClusterReplacementSerializer(ClusterServerSerializer):
    """Replaces a member by an empty one on `device`, which may be the same."""

    member = serializers.SlugRelatedField(
        slug_field="name", queryset=Device.objects.all(), help_text="The device of the member to replace."
    )


class ClusterDeploymentSerializer(StrictModelSerializer):
    """A cluster that the portal runs on devices. Its name, backend, port and offloads cannot be changed."""

    name = serializers.SlugField(max_length=64)
    backend = serializers.ChoiceField(
        choices=deployments.BACKENDS, required=False, help_text="Default: etcd. raft is experimental."
    )
    members = ClusterServerSerializer(many=True, help_text="3 to 7 devices.")
    port = PortField(
        required=False,
        max_value=65_534,
        help_text="Client port; etcd's peers use the next one. Allocated from 2379 (etcd) or 4750 (raft) if omitted.",
    )
    offloads = serializers.ListField(
        child=serializers.ChoiceField(choices=deployments.OFFLOADS),
        required=False,
        help_text="Kernel offloads of the backend raft. Default: quorum.",
    )
    tries_writes = serializers.BooleanField(required=False, help_text="The write probe; etcd only.")
    switch = serializers.SlugRelatedField(
        slug_field="name",
        queryset=Device.objects.all(),
        required=False,
        allow_null=True,
        help_text="The P4 switch that assists the backend raft. Each member needs a link to it.",
    )

    class Meta:
        model = Deployment
        fields: tuple[str, ...] = (
            "id",
            "cluster",
            *deployments.FIXED,
            "members",
            *deployments.SETTINGS,
            "tries_writes",
            "switch",
        )
        read_only_fields = ("cluster",)

    def validate_offloads(self, names: list[str]) -> list[str]:
        """Return them as they are stored."""
        return sorted(set(names))


class ClusterServerStatusSerializer(serializers.Serializer[Any]):
    """The state of a deployed member."""

    name = serializers.CharField(source="member.name")
    device = serializers.CharField(source="member.device.name")
    state = serializers.CharField(help_text="waiting, joining, running, failed or unknown.")
    detail = serializers.CharField()


class ClusterSwitchStatusSerializer(serializers.Serializer[Any]):
    """The state of a deployment's P4 switch."""

    device = serializers.CharField(source="device.name")
    state = serializers.CharField(help_text="assisting, forwarding, failed or unknown.")
    detail = serializers.CharField()
    counters = serializers.DictField(
        child=serializers.IntegerField(),
        help_text="Since its tables were loaded: `replicated` datagrams; `forwarded` and `withheld` acknowledgements.",
    )


class ClusterSnapshotSerializer(serializers.Serializer[Any]):
    """A snapshot on a member's device."""

    device = serializers.CharField(source="device.name")
    name = serializers.CharField()
    taken_at = serializers.DateTimeField()
    size_bytes = serializers.IntegerField()
    is_reachable = serializers.BooleanField(
        help_text="Whether its device reports, so that it can be restored."
    )


class ClusterRestoreSerializer(StrictSerializer):
    """Restores a snapshot. All writes since then are lost."""

    device = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())
    snapshot = serializers.CharField(max_length=100, help_text="Its name, as in the deployment's status.")
    confirmation = serializers.CharField(max_length=64, help_text="The name of the cluster.")


class ClusterDeploymentStatusSerializer(serializers.Serializer[Any]):
    """The progress of a deployment."""

    is_ready = serializers.BooleanField(help_text="Whether all members run and the last change is in force.")
    members = ClusterServerStatusSerializer(many=True)
    switch = ClusterSwitchStatusSerializer(allow_null=True)
    snapshots = ClusterSnapshotSerializer(many=True, help_text="The newest first.")
    snapshot_errors = serializers.ListField(child=serializers.CharField())
    rotation = serializers.CharField(help_text="Empty, trusting, clients, reissuing or retiring.")


@extend_schema_field(OpenApiTypes.STR)
class DeploymentNameField(serializers.SlugRelatedField[Deployment]):
    """A deployment by the name of its cluster. The schema generator cannot derive the type across the relation."""


class ClusterClientSerializer(StrictModelSerializer):
    """A client of a deployed cluster. Only `allows_nfs` can be changed."""

    cluster = DeploymentNameField(
        source="deployment", slug_field="cluster__name", queryset=Deployment.objects.select_related("cluster")
    )

    class Meta:
        model = DeploymentClient
        fields = ("id", "cluster", "name", "prefix", "is_read_only", "allows_nfs")
        validators = ()  # the service reports a duplicate name


class DeploymentViewSet(EditViewSet):
    """Clusters that the portal runs on devices. Deleting one stops its members and leaves their data."""

    permission_classes = (ViewerReadsAdminWrites,)
    serializer_class = ClusterDeploymentSerializer

    def save_fields(self, entity: Deployment, fields: Mapping[str, Any]) -> Deployment:
        """Deploy or change the cluster."""
        if not entity.pk:
            return deployments.deployment_create(**fields, actor=self.request.user)
        return deployments.deployment_update(deployment=entity, fields=fields, actor=self.request.user)

    @extend_schema(responses=ClusterDeploymentStatusSerializer)
    @action(detail=True)
    def status(self, request: Request, pk: str) -> Response:
        """Return whether the cluster is ready, and the state of each member."""
        check_filters(request, (), paged=False)
        return self._status()

    def _status(self) -> Response:
        return Response(ClusterDeploymentStatusSerializer(deployment_status(self.get_object())).data)

    @extend_schema(request=None, responses=ClusterDeploymentStatusSerializer)
    @action(detail=True, methods=["post"])
    def snapshot(self, request: Request, pk: str) -> Response:
        """Have every running etcd member take a snapshot. They appear in the status within seconds."""
        snapshot_request(deployment=self.get_object(), actor=request.user)
        return self._status()

    @extend_schema(request=ClusterRestoreSerializer, responses=ClusterDeploymentStatusSerializer)
    @action(detail=True, methods=["post"])
    def restore(self, request: Request, pk: str) -> Response:
        """Found the cluster again from a snapshot. The members' old data stays on their devices."""
        given = ClusterRestoreSerializer(data=request.data)
        given.is_valid(raise_exception=True)
        snapshot_restore(deployment=self.get_object(), **given.validated_data, actor=request.user)
        return self._status()

    @extend_schema(request=None, responses=ClusterDeploymentStatusSerializer)
    @action(detail=True, methods=["post"], url_path="start-rotation")
    def start_rotation(self, request: Request, pk: str) -> Response:
        """Start to replace the CA and all passwords. New connection files are ready when `rotation` is `clients`."""
        rotation_start(deployment=self.get_object(), actor=request.user)
        return self._status()

    @extend_schema(request=None, responses=ClusterDeploymentStatusSerializer)
    @action(detail=True, methods=["post"], url_path="finish-rotation")
    def finish_rotation(self, request: Request, pk: str) -> Response:
        """Withdraw the old CA and all old passwords. That is in force when `rotation` is empty."""
        rotation_finish(deployment=self.get_object(), actor=request.user)
        return self._status()

    @extend_schema(responses={(200, "application/zip"): OpenApiTypes.BINARY})
    @action(detail=True)
    def p4(self, request: Request, pk: str) -> HttpResponse:
        """Download the P4 program, with the ports, table entries and multicast groups of the cluster's switch."""
        check_filters(request, (), paged=False)
        row = self.get_object()
        headers = {"Content-Disposition": content_disposition_header(True, f"{row.name}-p4.zip")}
        return HttpResponse(p4_archive(row), content_type="application/zip", headers=headers)

    @extend_schema(request=ClusterReplacementSerializer, responses=ClusterDeploymentSerializer)
    @action(detail=True, methods=["post"])
    def replace(self, request: Request, pk: str) -> Response:
        """Replace a running or dead etcd member."""
        given = ClusterReplacementSerializer(data=request.data)
        given.is_valid(raise_exception=True)
        row = deployments.member_replace(
            deployment=self.get_object(), **given.validated_data, actor=request.user
        )
        return tagged(self.get_serializer(row).data)


class ClientViewSet(EditViewSet):
    """Clients of deployed clusters. Deleting an etcd client revokes its credentials."""

    permission_classes = (ViewerReadsAdminWrites,)
    serializer_class = ClusterClientSerializer

    @extend_schema(request=None, responses=OpenApiTypes.OBJECT)
    @action(detail=True, methods=["post"])
    def connection(self, request: Request, pk: str) -> Response:
        """Return the client's connection file. It holds secrets, so a read-only token cannot request it."""
        return Response(connection_download(client=self.get_object(), actor=request.user))

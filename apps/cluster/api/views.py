"""REST of ``cluster``."""

from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from django.conf import settings
from django.contrib.auth.models import User
from django.db.models import QuerySet
from django.http import Http404
from django.utils import timezone
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, OpenApiResponse, extend_schema
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response

from apps.cluster.api.route_views import RouteActions
from apps.cluster.api.serializers import (
    AutomaticSerializer,
    ClusterSerializer,
    ClusterStateSerializer,
    GameDaySerializer,
    LeaderSerializer,
    ProtectionPlanSerializer,
    ProtectionSerializer,
    ProtectSerializer,
    SpanSerializer,
    SuppositionSerializer,
)
from apps.cluster.models import Cluster
from apps.cluster.selectors import (
    PAST_MINUTES,
    cluster_line,
    cluster_list,
    cluster_past,
    control_line,
    protection_line,
)
from apps.cluster.services.clusters import SECRETS, cluster_save
from apps.cluster.services.leaders import leader_ask
from apps.cluster.services.protections import protection_apply, protection_plan, protection_undo
from apps.cluster.services.relays import relays_apply, relays_undo
from apps.cluster.services.repairs import relays_prepare, repair_allow
from nfvportal.portal.jobs.api.serializers import JobSerializer
from nfvportal.portal.jobs.services import job_start
from nfvportal.portal.web.rest.permissions import ViewerReadsAdminWrites, ViewerReadsOperatorWrites
from nfvportal.portal.web.rest.strict import check_filters, whole_filter
from nfvportal.portal.web.rest.views import EditViewSet, accepted

PAST_MINUTES_MAX = 60 * 24 * 90
MINUTES = OpenApiParameter("minutes", OpenApiTypes.INT, description="Length of the period; default 60.")


class ClusterViewSet(RouteActions, EditViewSet):
    """Monitored Raft clusters: etcd, OVSDB, OpenDaylight and ONOS."""

    permission_classes = (ViewerReadsAdminWrites,)
    serializer_class = ClusterSerializer

    def get_queryset(self) -> QuerySet[Cluster]:
        """Return all clusters."""
        return cluster_list()

    def save_fields(self, entity: Cluster, fields: Mapping[str, Any]) -> Cluster:
        """Save with an audit entry."""
        for name in fields.keys() - set(SECRETS):
            setattr(entity, name, fields[name])
        secrets = {name: fields.get(name, "") for name in SECRETS}
        return cluster_save(cluster=entity, secrets=secrets, actor=self.request.user)

    @extend_schema(responses=ClusterStateSerializer)
    @action(detail=True)
    def state(self, request: Request, pk: str) -> Response:
        """Return the leader, the status of each member, findings and recommended repairs."""
        check_filters(request, (), paged=False)
        return Response(ClusterStateSerializer(cluster_line(self.get_object())).data)

    @extend_schema(request=LeaderSerializer, responses=ClusterStateSerializer)
    @action(detail=True, methods=["post"], permission_classes=(ViewerReadsOperatorWrites,))
    def leader(self, request: Request, pk: str) -> Response:
        """Transfer leadership to the member that ``repairs`` recommends. It takes effect within seconds."""
        serializer = LeaderSerializer(data=request.data)
        serializer.is_valid(raise_exception=True)
        leader_ask(cluster=self.get_object(), heir=serializer.validated_data["leader"], actor=request.user)
        return Response(ClusterStateSerializer(cluster_line(self.get_object())).data)

    @extend_schema(request=None, responses=ClusterStateSerializer)
    @action(detail=True, methods=["post"], permission_classes=(ViewerReadsOperatorWrites,))
    def relays(self, request: Request, pk: str) -> Response:
        """Relay traffic between disconnected members through other members, as ``repairs`` recommends."""
        relays_apply(cluster=self.get_object(), actor=request.user)
        return Response(ClusterStateSerializer(cluster_line(self.get_object())).data)

    @extend_schema(responses={204: None})
    @relays.mapping.delete
    def unrelay(self, request: Request, pk: str) -> Response:
        """Remove all relays."""
        relays_undo(cluster=self.get_object(), actor=request.user)
        return Response(status=204)

    @extend_schema(request=AutomaticSerializer, responses=ClusterStateSerializer)
    @action(detail=True, methods=["post"], permission_classes=(ViewerReadsOperatorWrites,))
    def automatic(self, request: Request, pk: str) -> Response:
        """Enable or disable a repair that the portal applies automatically when client requests fail."""
        serializer = AutomaticSerializer(data=request.data)
        serializer.is_valid(raise_exception=True)
        fields, cluster = dict(serializer.validated_data), self.get_object()
        if "prepares_relays" in fields:
            relays_prepare(cluster=cluster, is_prepared=fields.pop("prepares_relays"), actor=request.user)
        repair_allow(cluster=cluster, **fields, actor=request.user)
        return Response(ClusterStateSerializer(cluster_line(self.get_object())).data)

    @extend_schema(responses={200: ProtectionSerializer, 204: None})
    @action(detail=True, permission_classes=(ViewerReadsOperatorWrites,))
    def protection(self, request: Request, pk: str) -> Response:
        """Return the route protection of the control network, or status 204 if it has none."""
        check_filters(request, (), paged=False)
        line = protection_line(self.get_object())
        return Response(ProtectionSerializer(line).data if line else None, status=200 if line else 204)

    @extend_schema(request=ProtectSerializer, responses=ProtectionSerializer)
    @protection.mapping.put
    def protect(self, request: Request, pk: str) -> Response:
        """Plan and install fast-failover routes in the control network, replacing any earlier plan."""
        cluster = self.get_object()
        protection_apply(cluster=cluster, **self._wishes(), actor=request.user)
        return Response(ProtectionSerializer(protection_line(cluster)).data)

    @extend_schema(responses={204: None})
    @protection.mapping.delete
    def unprotect(self, request: Request, pk: str) -> Response:
        """Remove the fast-failover routes."""
        protection_undo(cluster=self.get_object(), actor=request.user)
        return Response(status=204)

    @extend_schema(request=ProtectSerializer, responses=ProtectionPlanSerializer)
    @action(
        detail=True,
        methods=["post"],
        url_path="protection/plan",
        permission_classes=(ViewerReadsOperatorWrites,),
    )
    def protection_plan(self, request: Request, pk: str) -> Response:
        """Preview route protection without applying it."""
        return Response(
            ProtectionPlanSerializer(protection_plan(cluster=self.get_object(), **self._wishes())).data
        )

    @extend_schema(
        responses=SuppositionSerializer(many=True),
        parameters=[
            OpenApiParameter(
                "without", OpenApiTypes.STR, many=True, description="Names of the links to fail."
            )
        ],
    )
    @action(detail=True, url_path="what-if", pagination_class=None, filter_backends=())
    def what_if(self, request: Request, pk: str) -> Response:
        """Simulate link failures in the control network and return the predicted state."""
        check_filters(request, ("without",), paged=False)
        line = control_line(self.get_object(), request.query_params.getlist("without"))
        return Response(SuppositionSerializer(line.suppositions, many=True).data)

    @extend_schema(responses=SpanSerializer(many=True), parameters=[MINUTES])
    @action(detail=True, pagination_class=None, filter_backends=())
    def history(self, request: Request, pk: str) -> Response:
        """Return the timeline of leaders, link failures, alarms and changes."""
        check_filters(request, ("minutes",), paged=False)
        minutes = whole_filter(request, "minutes", 1, PAST_MINUTES_MAX) or PAST_MINUTES
        since = timezone.now() - timedelta(minutes=minutes)
        return Response(SpanSerializer(cluster_past(self.get_object(), since), many=True).data)

    def _wishes(self) -> dict[str, Any]:
        serializer = ProtectSerializer(data=self.request.data)
        serializer.is_valid(raise_exception=True)
        return dict(serializer.validated_data)

    @extend_schema(request=GameDaySerializer, responses={202: OpenApiResponse(JobSerializer)})
    @action(detail=True, methods=["post"], permission_classes=(ViewerReadsOperatorWrites,))
    def gameday(self, request: Request, pk: str) -> Response:
        """Start a job that injects faults into the lab's control network, checks the diagnosis, and clears them."""
        if not settings.LAB_ENABLED:
            raise Http404("the lab is disabled (LAB_ENABLED)")
        serializer = GameDaySerializer(data=request.data)
        serializer.is_valid(raise_exception=True)
        assert isinstance(request.user, User)
        params = {"cluster": self.get_object().pk, **serializer.validated_data}
        job = job_start(kind="cluster.gameday", params=params, user=request.user)
        return accepted(job.pk, JobSerializer(job).data)

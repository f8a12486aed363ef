"""REST of the inventory."""

from typing import ClassVar

from django.contrib.auth.models import User
from django.db.models import QuerySet
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, OpenApiResponse, extend_schema, extend_schema_view
from rest_framework import serializers
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory import selectors, services
from nfvportal.portal.inventory.answers import answers_of
from nfvportal.portal.inventory.api.csv_actions import CsvActions
from nfvportal.portal.inventory.api.serializers import (
    AnswerSerializer,
    DeviceSerializer,
    DeviceTokenSerializer,
    InterfaceSerializer,
    JoinLineSerializer,
    JoinSerializer,
    LinkSerializer,
    SiteRemovalSerializer,
    SiteSerializer,
)
from nfvportal.portal.inventory.enrolment import (
    device_enrol,
    enrolment_commands,
    enrolment_open,
    join_line,
    portal_url,
)
from nfvportal.portal.inventory.models import (
    Device,
    DeviceKind,
    DeviceStatus,
    Interface,
    Link,
    LinkKind,
)
from nfvportal.portal.inventory.site_removal import site_removal_plan, site_remove
from nfvportal.portal.jobs import stages
from nfvportal.portal.jobs.api.serializers import JobSerializer
from nfvportal.portal.jobs.services import job_start_single
from nfvportal.portal.web.rest.entity_tags import check_match, entity_tag
from nfvportal.portal.web.rest.permissions import AdminOnly, ViewerReadsAdminWrites
from nfvportal.portal.web.rest.problems import ConflictError
from nfvportal.portal.web.rest.strict import StrictSerializer, check_filters, choice_filter, text_filter
from nfvportal.portal.web.rest.views import READ_BY_SITE, EditViewSet, accepted, tagged


def _filters(**described: str) -> list[OpenApiParameter]:
    return [OpenApiParameter(name, OpenApiTypes.STR, description=words) for name, words in described.items()]


class EnrolmentRequestSerializer(StrictSerializer):
    """Which devices get a new enrolment command."""

    replace = serializers.BooleanField(
        default=False, help_text="Also revoke and replace commands that are still valid."
    )


class AgentUpdateSerializer(StrictSerializer):
    """The stages of an agent update."""

    stage_size = serializers.IntegerField(
        min_value=1,
        max_value=stages.STAGE_SIZE_MAX,
        required=False,
        help_text="Devices per stage after the first. Default: a tenth of the outdated agents, from 5 to 100.",
    )
    pause_s = serializers.IntegerField(
        min_value=0,
        max_value=stages.PAUSE_MAX_S,
        required=False,
        help_text="How long to watch each stage once its devices work. Default: 60.",
    )


class InventoryViewSet(CsvActions, EditViewSet):
    """Common to the four tables: administrators change, everybody reads, services write."""

    permission_classes = (ViewerReadsAdminWrites,)


class SiteViewSet(InventoryViewSet):
    """Sites: the locations of devices."""

    by_site = (*READ_BY_SITE, "export")
    site_paths = ("pk",)
    serializer_class = SiteSerializer
    csv_table = "sites"

    @extend_schema(responses=SiteRemovalSerializer)
    @action(detail=True, permission_classes=(AdminOnly,))
    def removal(self, request: Request, pk: str) -> Response:
        """Preview the removal of the site with all that belongs to it. Nothing is changed."""
        check_filters(request, (), paged=False)
        return tagged(site_removal_plan(self.get_object()).summary())

    @extend_schema(request=None, responses=SiteRemovalSerializer)
    @removal.mapping.post
    def remove(self, request: Request, pk: str) -> Response:
        """Remove the site with all that belongs to it. Requires `If-Match` with the ETag of the preview."""
        check_filters(request, (), paged=False)
        try:
            done = site_remove(
                site=self.get_object(),
                actor=request.user,
                check=lambda now: check_match(request, entity_tag(now)),
            )
        except StateConflictError as error:
            raise ConflictError(str(error)) from error
        return Response(done.summary())


@extend_schema_view(
    list=extend_schema(
        parameters=_filters(site="Site name", kind="Device kind", status="Agent status", role="Role name")
    )
)
class DeviceViewSet(InventoryViewSet):
    """Devices and their agents."""

    by_site = (*READ_BY_SITE, "export", "desired_states")
    site_paths = ("site",)
    serializer_class = DeviceSerializer
    csv_table = "devices"
    filters: ClassVar[tuple[str, ...]] = ("site", "kind", "status", "role")

    def get_queryset(self) -> QuerySet[Device]:
        """Return devices, filtered in lists."""
        if self.action != "list":
            return selectors.device_list()
        return selectors.device_list(
            site=text_filter(self.request, "site"),
            kind=choice_filter(self.request, "kind", DeviceKind.values),
            status=choice_filter(self.request, "status", DeviceStatus.values),
            role=text_filter(self.request, "role"),
        )

    @extend_schema(request=None, responses=DeviceTokenSerializer)
    @action(detail=True, methods=["post"], url_path="rotate-token")
    def rotate_token(self, request: Request, pk: str) -> Response:
        """Create a new device token, shown only once. The old token is revoked immediately."""
        device = self.get_object()
        token = services.device_token_rotate(device=device, actor=request.user)
        return Response({"device": device.name, "token": token})

    @extend_schema(request=None, responses={204: None})
    @action(detail=True, methods=["post"], url_path="retry-change")
    def retry_change(self, request: Request, pk: str) -> Response:
        """Apply a change again that the device rolled back because it lost its connection to the portal."""
        services.device_change_retry(device=self.get_object(), actor=request.user)
        return Response(status=204)

    @extend_schema(request=None, responses=JoinLineSerializer)
    @action(detail=True, methods=["post"], url_path="join")
    def join(self, request: Request, pk: str) -> Response:
        """Generate an enrolment command, valid once within 24 hours. Earlier commands are revoked."""
        device = self.get_object()
        code = enrolment_open(device=device, actor=request.user)
        return Response(
            JoinLineSerializer({"device": device.name, "line": join_line(portal_url(request), code)}).data
        )

    @extend_schema(request=EnrolmentRequestSerializer, responses=JoinLineSerializer(many=True), filters=False)
    @action(detail=False, methods=["post"], url_path="enrolment-commands", pagination_class=None)
    def enrolment_commands(self, request: Request) -> Response:
        """Generate enrolment commands for all devices that have a role, no token and no valid command."""
        asked = EnrolmentRequestSerializer(data=request.data)
        asked.is_valid(raise_exception=True)
        commands = enrolment_commands(portal=portal_url(request), **asked.validated_data, actor=request.user)
        return Response(JoinLineSerializer(commands, many=True).data)

    @extend_schema(request=AgentUpdateSerializer, responses={202: OpenApiResponse(JobSerializer)})
    @action(detail=False, methods=["post"], url_path="update-agents")
    def update_agents(self, request: Request) -> Response:
        """Start a job that updates the outdated online agents in stages, or return the one under way."""
        assert isinstance(request.user, User)
        asked = AgentUpdateSerializer(data=request.data)
        asked.is_valid(raise_exception=True)
        job = job_start_single(kind="inventory.update_agents", params=asked.validated_data, user=request.user)
        return accepted(job.id, JobSerializer(job).data)

    @extend_schema(responses=AnswerSerializer(many=True), filters=False)
    @action(detail=True, url_path="desired-states", pagination_class=None)
    def desired_states(self, request: Request, pk: str) -> Response:
        """Return, for each role, whether the device has applied its desired state, and if not, why."""
        check_filters(request, (), paged=False)
        answers = answers_of([self.get_object().pk])
        return Response([AnswerSerializer(answer).data for answer in answers])


class JoinView(APIView):
    """Enrolment of a machine. The enrolment code is the only credential."""

    permission_classes = ()

    @extend_schema(request=JoinSerializer, responses=DeviceTokenSerializer)
    def post(self, request: Request) -> Response:
        """Redeem an enrolment code, register the machine's interfaces, and return its device token."""
        serializer = JoinSerializer(data=request.data)
        serializer.is_valid(raise_exception=True)
        joined = device_enrol(**serializer.validated_data)
        if joined is None:
            raise InvalidInputError("code", "is expired, used or revoked: generate a new enrolment command")
        device, token = joined
        return Response({"device": device.name, "token": token})


@extend_schema_view(list=extend_schema(parameters=_filters(device="Device name")))
class InterfaceViewSet(InventoryViewSet):
    """Network interfaces."""

    by_site = (*READ_BY_SITE, "export")
    site_paths = ("device__site",)
    serializer_class = InterfaceSerializer
    csv_table = "interfaces"
    filters: ClassVar[tuple[str, ...]] = ("device",)

    def get_queryset(self) -> QuerySet[Interface]:
        """Return interfaces, filtered in lists."""
        return selectors.interface_list(
            device=text_filter(self.request, "device") if self.action == "list" else ""
        )


@extend_schema_view(list=extend_schema(parameters=_filters(kind="Link kind")))
class LinkViewSet(InventoryViewSet):
    """Links between interfaces."""

    by_site = (*READ_BY_SITE, "export")
    site_paths = ("a__device__site", "b__device__site")
    serializer_class = LinkSerializer
    csv_table = "links"
    filters: ClassVar[tuple[str, ...]] = ("kind",)

    def get_queryset(self) -> QuerySet[Link]:
        """Return links, filtered in lists."""
        kind = choice_filter(self.request, "kind", LinkKind.values) if self.action == "list" else ""
        return selectors.link_list(kind=kind)

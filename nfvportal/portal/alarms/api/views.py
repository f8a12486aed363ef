"""REST of alarms: read, acknowledge, unacknowledge."""

from typing import ClassVar

from django.contrib.auth.models import User
from django.db.models import QuerySet
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema, extend_schema_view
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response

from nfvportal.portal.alarms import services
from nfvportal.portal.alarms.api.serializers import (
    AcknowledgementSerializer,
    AlarmIdsSerializer,
    AlarmSerializer,
    BulkAcknowledgementSerializer,
)
from nfvportal.portal.alarms.kinds import KINDS, SEVERITIES
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import alarm_data, alarm_list
from nfvportal.portal.web.rest.strict import StrictSerializer, choice_filter, text_filter
from nfvportal.portal.web.rest.views import READ_BY_SITE, ReadViewSet

STATES = ("open", "closed")


@extend_schema_view(
    list=extend_schema(
        parameters=[
            OpenApiParameter("state", OpenApiTypes.STR, enum=STATES),
            OpenApiParameter("severity", OpenApiTypes.STR, enum=SEVERITIES),
            OpenApiParameter("kind", OpenApiTypes.STR, enum=sorted(KINDS)),
            OpenApiParameter("about", OpenApiTypes.STR, description="The affected object, e.g. device:12."),
        ]
    )
)
class AlarmViewSet(ReadViewSet):
    """Alarms of all apps, newest first."""

    by_site = (*READ_BY_SITE, "acknowledge", "unacknowledge")
    site_paths = ("site_id",)
    site_device = "device_id"
    serializer_class = AlarmSerializer
    keyset: ClassVar[tuple[str, ...]] = ("-opened_at", "-id")
    filters: ClassVar[tuple[str, ...]] = ("state", "severity", "kind", "about")
    lookup_value_converter = "int"

    def get_queryset(self) -> QuerySet[Alarm]:
        """Return alarms, newest first."""
        if self.action != "list":
            return alarm_list()
        return alarm_list(
            state=choice_filter(self.request, "state", STATES),
            severity=choice_filter(self.request, "severity", SEVERITIES),
            kind=choice_filter(self.request, "kind", sorted(KINDS)),
            about=text_filter(self.request, "about"),
        )

    @extend_schema(request=AcknowledgementSerializer, responses=AlarmSerializer)
    @action(detail=True, methods=["post"])
    def acknowledge(self, request: Request, pk: str) -> Response:
        """Acknowledge an open alarm. The first user wins: check `acknowledged_by` in the response."""
        body = AcknowledgementSerializer(data=request.data)
        body.is_valid(raise_exception=True)
        assert isinstance(request.user, User)
        row = services.alarm_take(alarm=self.get_object(), user=request.user, **body.validated_data)
        return Response(AlarmSerializer(row).data)

    @extend_schema(request=None, responses=AlarmSerializer)
    @action(detail=True, methods=["post"])
    def unacknowledge(self, request: Request, pk: str) -> Response:
        """Withdraw your acknowledgement of an open alarm. Another user's acknowledgement is not changed."""
        assert isinstance(request.user, User)
        row = services.alarm_release(alarm=self.get_object(), user=request.user)
        return Response(AlarmSerializer(row).data)

    @extend_schema(
        operation_id="alarms_bulk_acknowledge",
        request=BulkAcknowledgementSerializer,
        responses=AlarmSerializer(many=True),
    )
    @action(detail=False, methods=["post"], url_path="acknowledge", pagination_class=None)
    def bulk_acknowledge(self, request: Request) -> Response:
        """Acknowledge several alarms in one transaction."""
        return _change_several(request, BulkAcknowledgementSerializer, verb="take")

    @extend_schema(
        operation_id="alarms_bulk_unacknowledge",
        request=AlarmIdsSerializer,
        responses=AlarmSerializer(many=True),
    )
    @action(detail=False, methods=["post"], url_path="unacknowledge", pagination_class=None)
    def bulk_unacknowledge(self, request: Request) -> Response:
        """Withdraw your acknowledgement of several alarms in one transaction."""
        return _change_several(request, AlarmIdsSerializer, verb="release")


def _change_several(request: Request, serializer: type[StrictSerializer], **fixed: str) -> Response:
    body = serializer(data=request.data)
    body.is_valid(raise_exception=True)
    assert isinstance(request.user, User)
    values = {**body.validated_data, **fixed}
    rows = services.alarms_hand_over(ids=values.pop("alarms"), user=request.user, **values)
    return Response([alarm_data(row) for row in rows])

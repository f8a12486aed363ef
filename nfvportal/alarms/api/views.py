"""REST of alarms: read, take, release."""

from typing import ClassVar

from django.contrib.auth.models import User
from django.db.models import QuerySet
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema, extend_schema_view
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response

from nfvportal.alarms import services
from nfvportal.alarms.api.serializers import AlarmSerializer, HandOverSerializer, TakeSerializer
from nfvportal.alarms.kinds import KINDS, SEVERITIES
from nfvportal.alarms.models import Alarm
from nfvportal.alarms.selectors import alarm_data, alarm_list
from nfvportal.rest.strict import choice_filter, text_filter
from nfvportal.rest.views import READ_BY_SITE, ReadViewSet

STATES = ("open", "closed")


@extend_schema_view(
    list=extend_schema(
        parameters=[
            OpenApiParameter("state", OpenApiTypes.STR, enum=STATES),
            OpenApiParameter("severity", OpenApiTypes.STR, enum=SEVERITIES),
            OpenApiParameter("kind", OpenApiTypes.STR, enum=sorted(KINDS)),
            OpenApiParameter("about", OpenApiTypes.STR, description="the thing, e.g. device:12"),
        ]
    )
)
class AlarmViewSet(ReadViewSet):
    """Alarms of all apps, newest first."""

    by_site = (*READ_BY_SITE, "take", "release")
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

    @extend_schema(request=TakeSerializer, responses=AlarmSerializer)
    @action(detail=True, methods=["post"])
    def take(self, request: Request, pk: str) -> Response:
        """Say that you look after it; ``taken_by`` of the answer says who does. A closed alarm stays as it is."""
        asked = TakeSerializer(data=request.data)
        asked.is_valid(raise_exception=True)
        assert isinstance(request.user, User)
        row = services.alarm_take(alarm=self.get_object(), user=request.user, **asked.validated_data)
        return Response(AlarmSerializer(row).data)

    @extend_schema(request=None, responses=AlarmSerializer)
    @action(detail=True, methods=["post"])
    def release(self, request: Request, pk: str) -> Response:
        """Give it back, so that somebody else can take it. What others have stays with them: take it over."""
        assert isinstance(request.user, User)
        return Response(
            AlarmSerializer(services.alarm_release(alarm=self.get_object(), user=request.user)).data
        )

    @extend_schema(request=HandOverSerializer, responses=AlarmSerializer(many=True))
    @action(detail=False, methods=["post"], url_path="hand-over", pagination_class=None)
    def hand_over(self, request: Request) -> Response:
        """Take alarms that belong together, or give them back: all or none."""
        asked = HandOverSerializer(data=request.data)
        asked.is_valid(raise_exception=True)
        assert isinstance(request.user, User)
        told = asked.validated_data
        rows = services.alarms_hand_over(ids=told.pop("alarms"), user=request.user, **told)
        return Response([alarm_data(row) for row in rows])

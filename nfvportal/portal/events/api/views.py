"""REST of the event log: to read."""

from typing import ClassVar

from django.db.models import QuerySet
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema, extend_schema_view

from nfvportal.portal.events.api.serializers import EventSerializer
from nfvportal.portal.events.models import Event, Severity
from nfvportal.portal.events.selectors import event_list
from nfvportal.portal.web.rest.strict import choice_filter, text_filter
from nfvportal.portal.web.rest.views import READ_BY_SITE, ReadViewSet


@extend_schema_view(
    list=extend_schema(
        parameters=[
            OpenApiParameter("type", OpenApiTypes.STR, description="e.g. inventory.device_offline"),
            OpenApiParameter("severity", OpenApiTypes.STR, enum=Severity.values),
            OpenApiParameter("device", OpenApiTypes.STR, description="Name of the reporting device."),
        ]
    )
)
class EventViewSet(ReadViewSet):
    """The event log, newest first in order of arrival, so that a poller misses none."""

    by_site = READ_BY_SITE
    site_device = "device_id"
    serializer_class = EventSerializer
    keyset: ClassVar[tuple[str, ...]] = ("-id",)
    filters: ClassVar[tuple[str, ...]] = ("type", "severity", "device")
    lookup_value_converter = "int"

    def get_queryset(self) -> QuerySet[Event]:
        """Return events, newest first."""
        if self.action != "list":
            return event_list()
        return event_list(
            type=text_filter(self.request, "type", 64),
            severity=choice_filter(self.request, "severity", Severity.values),
            device=text_filter(self.request, "device", 64),
        )

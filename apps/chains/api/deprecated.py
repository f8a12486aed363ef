"""Deprecated REST routes of ``chains``; see ``docs/reference/deprecations.md``."""

from typing import Any, ClassVar

from django.db.models import QuerySet
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema, extend_schema_view
from rest_framework import serializers

from apps.chains.events import ALARM_KINDS
from apps.chains.selectors import chain_alarm_data, chain_alarm_list
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.web.rest.strict import text_filter
from nfvportal.portal.web.rest.views import READ_BY_SITE, ReadViewSet


class ChainAlarmSerializer(serializers.Serializer[Alarm]):
    """An alarm of a chain; it is open while ``cleared_at_s`` is null."""

    id = serializers.IntegerField()
    chain = serializers.CharField()
    kind = serializers.ChoiceField(choices=ALARM_KINDS)
    key = serializers.CharField()
    message = serializers.CharField()
    data = serializers.DictField()  # type: ignore[assignment]  # becomes a field
    raised_at_s = serializers.FloatField()
    cleared_at_s = serializers.FloatField(allow_null=True)

    def to_representation(self, instance: Alarm) -> dict[str, Any]:
        """Return the same data as the live stream."""
        return dict(chain_alarm_data(instance))


@extend_schema_view(
    list=extend_schema(deprecated=True, parameters=[OpenApiParameter("chain", OpenApiTypes.STR)]),
    retrieve=extend_schema(deprecated=True),
)
class AlarmViewSet(ReadViewSet):
    """Alarms of chains, newest first. Use `alarms/` instead, where they have the same IDs."""

    by_site = READ_BY_SITE
    site_paths = ("site_id",)
    site_device = "device_id"
    serializer_class = ChainAlarmSerializer
    keyset: ClassVar[tuple[str, ...]] = ("-opened_at", "-id")
    filters: ClassVar[tuple[str, ...]] = ("chain",)

    def get_queryset(self) -> QuerySet[Alarm]:
        """Return the alarms of all chains, or of the one that a list is filtered by."""
        name = text_filter(self.request, "chain") if self.action == "list" else ""
        return chain_alarm_list().filter(subject=name) if name else chain_alarm_list()

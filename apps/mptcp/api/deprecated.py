"""Deprecated REST routes of ``mptcp``; see ``docs/reference/deprecations.md``."""

from typing import ClassVar

from django.contrib.auth.models import User
from django.db.models import QuerySet
from drf_spectacular.utils import extend_schema, extend_schema_view
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response

from apps.mptcp.api.decisions import STATE_FILTER, BlockRuleBase
from apps.mptcp.api.serializers import MptcpAlarmSerializer, UndoSerializer, VerdictRowSerializer
from apps.mptcp.selectors import mptcp_alarm_list
from apps.mptcp.services.announcements import announce_alarm
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_take
from nfvportal.portal.web.rest.views import READ_BY_SITE, ReadViewSet


@extend_schema_view(list=extend_schema(deprecated=True), retrieve=extend_schema(deprecated=True))
class AlarmViewSet(ReadViewSet):
    """MPTCP alarms, newest first. Use `alarms/` instead, where they have the same IDs."""

    by_site = (*READ_BY_SITE, "acknowledge")
    site_paths = ("site_id",)
    serializer_class = MptcpAlarmSerializer
    keyset: ClassVar[tuple[str, ...]] = ("-opened_at", "-id")

    def get_queryset(self) -> QuerySet[Alarm]:
        """Return all MPTCP alarms."""
        return mptcp_alarm_list()

    @extend_schema(request=None, responses=MptcpAlarmSerializer, deprecated=True)
    @action(detail=True, methods=["post"])
    def acknowledge(self, request: Request, pk: str) -> Response:
        """Acknowledge an open alarm. Use `POST alarms/{id}/acknowledge/` instead."""
        assert isinstance(request.user, User)
        announce_alarm(alarm_take(alarm=self.get_object(), user=request.user).pk)
        return Response(MptcpAlarmSerializer(self.get_object()).data)


@extend_schema(deprecated=True)
@extend_schema_view(list=extend_schema(parameters=[STATE_FILTER]))
class VerdictViewSet(BlockRuleBase):
    """Use `block-rules/` instead, where the rules have the same IDs."""

    @extend_schema(request=UndoSerializer, responses=VerdictRowSerializer, deprecated=True)
    @action(detail=True, methods=["post"])
    def undo(self, request: Request, pk: str) -> Response:
        """Use `POST block-rules/{id}/unblock/` instead."""
        return self.end_rule(request)

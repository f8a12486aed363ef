"""Deprecated REST routes of ``wan``; see ``docs/reference/deprecations.md``."""

from typing import Any

from django.contrib.auth.models import User
from drf_spectacular.utils import extend_schema
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.viewsets import GenericViewSet

from apps.wan.api.serializers import FailoverSerializer
from apps.wan.services.acknowledgements import failover_acknowledge


class FailoverAcknowledgement(GenericViewSet[Any]):
    """Mixed into the view of failovers."""

    @extend_schema(request=None, responses=FailoverSerializer, deprecated=True)
    @action(detail=True, methods=["post"])
    def acknowledge(self, request: Request, pk: str) -> Response:
        """Acknowledge a failover and the open alarm of its link. Use `POST alarms/{id}/acknowledge/` instead."""
        assert isinstance(request.user, User)
        failover = failover_acknowledge(failover=self.get_object(), user=request.user)
        return Response(FailoverSerializer(failover).data)

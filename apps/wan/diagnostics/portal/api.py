"""REST of the troubleshooting checks."""

from typing import Any

from django.shortcuts import get_object_or_404
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from apps.wan.diagnostics.engine.diagnosis import CHECKS, STATUSES
from apps.wan.diagnostics.portal.selectors import RUN_STATES, gateway_run, gateway_runs
from apps.wan.diagnostics.portal.services import diagnosis_start
from apps.wan.pairs.portal.selectors import pairs_of
from apps.wan.shared.portal.gateway_panels import visible_gateway
from nfvportal.portal.web.rest.strict import StrictSerializer, check_filters


class NewDiagnosisSerializer(StrictSerializer):
    """The settings of a run."""

    host = serializers.CharField(default="", allow_blank=True, help_text="An address or DNS name to ping.")


class CheckResultSerializer(serializers.Serializer[Any]):
    """The outcome of one check."""

    check = serializers.CharField(help_text=f"One of {', '.join(CHECKS)}.")
    status = serializers.CharField(help_text=f"One of {', '.join(STATUSES)}.")
    links = serializers.ListField(child=serializers.CharField())
    message = serializers.CharField()
    fix = serializers.CharField(allow_blank=True)


class GatewayRunSerializer(serializers.Serializer[Any]):
    """The latest run on one gateway, with the worst results first."""

    gateway = serializers.CharField(source="gateway.name")
    state = serializers.CharField(help_text=f"One of {', '.join(RUN_STATES)}.")
    host = serializers.CharField(allow_blank=True)
    requested_by = serializers.CharField(allow_blank=True)
    requested_at = serializers.DateTimeField(allow_null=True)
    finished_at = serializers.DateTimeField(allow_null=True)
    results = CheckResultSerializer(many=True)


class PairDiagnosisSerializer(serializers.Serializer[Any]):
    """The runs on the gateways of a site pair, branch first."""

    gateways = GatewayRunSerializer(many=True)


class TroubleshootView(APIView):
    """Troubleshooting checks on the gateways of a site pair."""

    by_site = ("get", "post")

    @extend_schema(responses=PairDiagnosisSerializer)
    def get(self, request: Request, pk: int) -> Response:
        """Return the state and results of the latest checks."""
        check_filters(request, (), paged=False)
        pair = get_object_or_404(pairs_of(request.user), pk=pk)
        return Response(PairDiagnosisSerializer({"gateways": gateway_runs(pair, request.user)}).data)

    @extend_schema(request=NewDiagnosisSerializer, responses={202: PairDiagnosisSerializer})
    def post(self, request: Request, pk: int) -> Response:
        """Start the checks. Poll this route until no gateway is running."""
        check_filters(request, (), paged=False)
        pair = get_object_or_404(pairs_of(request.user), pk=pk)
        asked = NewDiagnosisSerializer(data=request.data)
        asked.is_valid(raise_exception=True)
        diagnosis_start(subject=pair, host=asked.validated_data["host"], user=request.user)
        return Response(self.get(request, pk).data, status=202, headers={"Location": request.path})


class GatewayTroubleshootView(APIView):
    """Troubleshooting checks of a gateway's own uplinks and LAN."""

    by_site = ("get", "post")

    @extend_schema(responses=GatewayRunSerializer)
    def get(self, request: Request, name: str) -> Response:
        """Return the state and results of the latest checks."""
        check_filters(request, (), paged=False)
        return Response(GatewayRunSerializer(gateway_run(visible_gateway(request, name))).data)

    @extend_schema(request=NewDiagnosisSerializer, responses={202: GatewayRunSerializer})
    def post(self, request: Request, name: str) -> Response:
        """Start the checks. Poll this route until they are no longer running."""
        check_filters(request, (), paged=False)
        gateway = visible_gateway(request, name)
        asked = NewDiagnosisSerializer(data=request.data)
        asked.is_valid(raise_exception=True)
        diagnosis_start(subject=gateway, host=asked.validated_data["host"], user=request.user)
        return Response(self.get(request, name).data, status=202, headers={"Location": request.path})

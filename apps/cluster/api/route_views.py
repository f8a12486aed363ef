"""REST for the state of fallback routing and for route exports."""

from typing import Any

from django.http import HttpResponse
from django.utils.http import content_disposition_header
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema
from rest_framework import serializers
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.viewsets import GenericViewSet

from apps.cluster.models import Protection
from apps.cluster.services.protections import FAILURES_MAX
from apps.cluster.services.route_exports import FORMATS, routes_export
from apps.cluster.specs.fallback import fallback_status
from nfvportal.portal.web.rest.strict import check_filters, choice_filter, number_filter, whole_filter


def _names(help_text: str) -> serializers.ListField:
    return serializers.ListField(child=serializers.CharField(), help_text=help_text)


class FallbackSwitchSerializer(serializers.Serializer[Any]):
    """Fallback routing on one switch."""

    name = serializers.CharField()
    state = serializers.CharField(
        help_text="standby, rerouting, partitioned, blocked, unsupported or unknown."
    )
    problem = serializers.CharField(help_text="Why fallback routing may not work here; empty if it does.")
    adjacent = _names("Links on which routing messages are exchanged.")
    bypassed = _names("Links that are down or lose packets.")
    rerouted = _names("Members that are reached through fallback routing.")
    unreachable = _names("Members without a route.")


class RouteActions(GenericViewSet[Any]):
    """Actions of ``ClusterViewSet``."""

    @extend_schema(responses=FallbackSwitchSerializer(many=True))
    @action(detail=True, url_path="protection/switches", pagination_class=None, filter_backends=())
    def protection_switches(self, request: Request, pk: str) -> Response:
        """Return the state of fallback routing on each switch; empty without route protection."""
        check_filters(request, (), paged=False)
        status = fallback_status(Protection.objects.filter(cluster=self.get_object()).defer("specs").first())
        return Response(FallbackSwitchSerializer(status.switches, many=True).data)

    @extend_schema(
        responses={(200, "application/zip"): OpenApiTypes.BINARY},
        parameters=[
            OpenApiParameter("format", OpenApiTypes.STR, enum=list(FORMATS), default="linux"),
            OpenApiParameter("failures", OpenApiTypes.INT, description="Link failures to tolerate, 1 to 3."),
            OpenApiParameter("extra_ms", OpenApiTypes.FLOAT, description="Maximum added latency."),
        ],
    )
    @action(detail=True, url_path="protection/export", pagination_class=None, filter_backends=())
    def protection_export(self, request: Request, pk: str) -> HttpResponse:
        """Download the static routes, one folder per switch: the applied plan, or a new one for the given goals."""
        check_filters(request, ("format", "failures", "extra_ms"), paged=False)
        cluster, syntax = self.get_object(), choice_filter(request, "format", FORMATS) or "linux"
        archive = routes_export(
            cluster=cluster,
            syntax=syntax,
            failures=whole_filter(request, "failures", 1, FAILURES_MAX),
            extra_ms=number_filter(request, "extra_ms"),
        )
        disposition = content_disposition_header(True, f"{cluster.name}-{syntax}.zip")
        return HttpResponse(
            archive, content_type="application/zip", headers={"Content-Disposition": disposition}
        )

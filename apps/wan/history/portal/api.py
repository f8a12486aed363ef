"""REST for hosts, the firewall log, and the tools of gateways."""

from collections.abc import Sequence
from datetime import datetime
from typing import Any, ClassVar

from django.db.models import QuerySet
from django.http import Http404, HttpResponse
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema, extend_schema_view
from rest_framework import serializers
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response

from apps.wan.diagnostics.portal.tool_selectors import TOOLS, outcome_of, runs_of
from apps.wan.diagnostics.portal.tool_services import capture_download, tool_start
from apps.wan.history.portal.models import DeniedConnection, LanHost, ToolRun, ToolState
from apps.wan.lan.portal.host_selectors import host_usage, hosts_matching, last_seen, network_of
from apps.wan.zones.portal.selectors import of_host
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.notations import canonical_address
from nfvportal.plugins import Cell
from nfvportal.portal.accounts.access import within_sites
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.overview.site_page import host_panels
from nfvportal.portal.web.rest.problems import ConflictError
from nfvportal.portal.web.rest.strict import StrictSerializer, check_filters, text_filter
from nfvportal.portal.web.rest.table_export import (
    EXPORT_RESPONSES,
    FORMAT_PARAMETER,
    FileNegotiation,
    export_format,
    table_response,
)
from nfvportal.portal.web.rest.views import READ_BY_SITE, ReadViewSet

_SITE = OpenApiParameter("site", description="name of a site")
_HOST_FILTERS = [_SITE, OpenApiParameter("q", description="a name, or an IP or MAC address in any notation")]
PCAP = "application/vnd.tcpdump.pcap"


def _record(columns: Sequence[str], row: Sequence[Cell]) -> dict[str, str]:
    return {column: cell.text for column, cell in zip(columns, row, strict=True)}


class LanHostSerializer(serializers.Serializer[LanHost]):
    """A machine that a site's gateway has seen."""

    id = serializers.IntegerField()
    site = serializers.CharField(source="gateway.site.name")
    gateway = serializers.CharField(source="gateway.name")
    name = serializers.CharField()
    mac = serializers.CharField(help_text="Empty behind a LAN router.")
    addresses = serializers.ListField(source="main_addresses", child=serializers.CharField())
    network = serializers.SerializerMethodField()
    last_seen_at = serializers.SerializerMethodField()

    def get_network(self, host: LanHost) -> str | None:
        """The name of its LAN network."""
        network = network_of(host, host.gateway.lan_networks.all())
        return network.name if network else None

    def get_last_seen_at(self, host: LanHost) -> datetime:
        """When it was last seen."""
        return last_seen(host)


@extend_schema_view(list=extend_schema(parameters=_HOST_FILTERS))
class LanHostViewSet(ReadViewSet):
    """The hosts of all sites that record usage."""

    by_site = (*READ_BY_SITE, "export", "records")
    site_paths = ("gateway__site",)
    serializer_class = LanHostSerializer
    filters: ClassVar[tuple[str, ...]] = ("site", "q")

    def get_queryset(self) -> QuerySet[LanHost]:
        """Return hosts, filtered in lists."""
        rows = LanHost.objects.prefetch_related(
            "gateway__site", "gateway__lan_networks", "gateway__lan_report"
        )
        if site := text_filter(self.request, "site"):
            rows = rows.filter(gateway__site__name=site)
        return hosts_matching(rows, text) if (text := text_filter(self.request, "q").strip()) else rows

    @extend_schema(responses=EXPORT_RESPONSES, parameters=[*_HOST_FILTERS, FORMAT_PARAMETER])
    @action(detail=False, content_negotiation_class=FileNegotiation)
    def export(self, request: Request) -> HttpResponse:
        """Return the hosts as CSV or as an Excel workbook."""
        check_filters(request, (*self.filters, "format"), paged=False)
        hosts = self.filter_queryset(self.get_queryset()).order_by("gateway", "name", "pk")
        rows = [
            {
                **row,
                "addresses": " ".join(row["addresses"]),
                "last_seen_at": f"{row['last_seen_at']:%Y-%m-%dT%H:%M:%SZ}",
            }
            for row in self.get_serializer(hosts, many=True).data
        ]
        return table_response("hosts", list(LanHostSerializer().fields)[1:], rows, export_format(request))

    @extend_schema(responses=OpenApiTypes.OBJECT)
    @action(detail=True)
    def records(self, request: Request, pk: str) -> Response:
        """Return a host's usage by the hour, and the tables of other apps about it, such as IDS alerts."""
        check_filters(request, (), paged=False)
        host = self.get_object()
        panels, failed_apps = host_panels(host.gateway.site, request.user, host.addresses)
        tables = [
            {"title": panel.title, "rows": [_record(panel.columns, row) for row in panel.rows]}
            for panel in panels
        ]
        return Response({"usage": host_usage(host), "tables": tables, "failed_apps": failed_apps})


class DeniedConnectionSerializer(serializers.ModelSerializer[DeniedConnection]):
    """A connection that a zone or a zone rule denied between two times."""

    gateway = serializers.CharField(source="gateway.name")

    class Meta:
        model = DeniedConnection
        fields = (
            "id",
            "gateway",
            "first_at",
            "at",
            "source",
            "destination",
            "service",
            "rule",
            "packet_count",
        )


@extend_schema_view(
    list=extend_schema(parameters=[_SITE, OpenApiParameter("address", description="of either end")])
)
class FirewallLogViewSet(ReadViewSet):
    """The firewall log, newest first. Gateways limit its rate."""

    by_site = READ_BY_SITE
    site_paths = ("gateway__site",)
    serializer_class = DeniedConnectionSerializer
    keyset: ClassVar[tuple[str, ...]] = ("-id",)
    filters: ClassVar[tuple[str, ...]] = ("site", "address")

    def get_queryset(self) -> QuerySet[DeniedConnection]:
        """Return entries, filtered in lists."""
        rows = DeniedConnection.objects.prefetch_related("gateway")
        if site := text_filter(self.request, "site"):
            rows = rows.filter(gateway__site__name=site)
        return (
            rows.filter(of_host([canonical_address(address)]))
            if (address := text_filter(self.request, "address"))
            else rows
        )


class NewToolRunSerializer(StrictSerializer):
    """A tool to run on a gateway."""

    gateway = serializers.CharField(max_length=64)
    tool = serializers.ChoiceField(list(TOOLS))
    arguments = serializers.DictField(
        default=dict, help_text="See Tools in the manual's page on troubleshooting the WAN."
    )


class ToolRunSerializer(serializers.Serializer[ToolRun]):
    """A run of a tool, which is kept for a day."""

    id = serializers.IntegerField()
    gateway = serializers.CharField(source="gateway.name")
    tool = serializers.CharField()
    arguments = serializers.DictField()
    state = serializers.SerializerMethodField()
    error = serializers.SerializerMethodField()
    result = serializers.DictField(allow_null=True)
    created_by = serializers.CharField()
    created_at = serializers.DateTimeField()

    def get_state(self, run: ToolRun) -> str:
        """One of running, done and failed."""
        return outcome_of(run)[0]

    def get_error(self, run: ToolRun) -> str:
        """Why it failed."""
        return outcome_of(run)[1]


@extend_schema_view(
    list=extend_schema(parameters=[OpenApiParameter("gateway", description="name of a gateway")])
)
class ToolRunViewSet(ReadViewSet):
    """Runs of diagnostic tools, newest first. Logs and captures are for administrators."""

    by_site = (*READ_BY_SITE, "create", "file")
    site_paths = ("gateway__site",)
    serializer_class = ToolRunSerializer
    queryset = ToolRun.objects.none()
    keyset: ClassVar[tuple[str, ...]] = ("-id",)
    filters: ClassVar[tuple[str, ...]] = ("gateway",)

    def get_queryset(self) -> QuerySet[ToolRun]:
        """Return the runs that the user may see, filtered in lists."""
        rows = runs_of(self.request.user)
        return rows.filter(gateway__name=name) if (name := text_filter(self.request, "gateway")) else rows

    @extend_schema(request=NewToolRunSerializer, responses={202: ToolRunSerializer})
    def create(self, request: Request) -> Response:
        """Start a tool. Poll the URL in `Location` until its state is not running."""
        asked = NewToolRunSerializer(data=request.data)
        asked.is_valid(raise_exception=True)
        given: dict[str, Any] = asked.validated_data
        gateways = within_sites(
            Device.objects.filter(roles__contains=["wan.gateway"], stands_by=None), request.user, "site"
        )
        if (gateway := gateways.filter(name=given.pop("gateway")).first()) is None:
            raise InvalidInputError("gateway", "must be the name of a WAN gateway")
        try:
            run = tool_start(gateway=gateway, **given, request=request)
        except StateConflictError as error:
            raise ConflictError(str(error)) from error
        return Response(
            ToolRunSerializer(run).data, status=202, headers={"Location": f"{request.path}{run.pk}/"}
        )

    @extend_schema(responses={(200, PCAP): OpenApiTypes.BINARY})
    @action(detail=True, content_negotiation_class=FileNegotiation)
    def file(self, request: Request, pk: str) -> HttpResponse:
        """Return the pcap file of a finished capture."""
        check_filters(request, (), paged=False)
        if (run := self.get_object()).tool != "capture" or run.state != ToolState.DONE:
            raise Http404("this run has no file")
        response = HttpResponse(capture_download(run=run, request=request), content_type=PCAP)
        response["Content-Disposition"] = (
            f'attachment; filename="{run.gateway.name}-{run.created_at:%Y%m%d-%H%M%S}.pcap"'
        )
        response["Cache-Control"] = "no-store"
        return response

"""REST of ``wan``."""

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, ClassVar, TypeVar, cast

from django.contrib.auth.models import User
from django.db.models import Model, QuerySet
from django.http import Http404, HttpResponse
from django.shortcuts import get_object_or_404
from django.utils import timezone
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema, extend_schema_view
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from apps.wan.bonding.portal.host_specs import host_files
from apps.wan.events import LinkReport, SiteReport
from apps.wan.gateway.portal.specs import described_pairs
from apps.wan.history.portal import series as history
from apps.wan.history.portal.charts import failover_figure, goodput_figure
from apps.wan.history.portal.leases import pair_lease
from apps.wan.history.portal.report import Report, month_report
from apps.wan.pairs.portal import selectors
from apps.wan.pairs.portal.branch_import import branch_import_start
from apps.wan.pairs.portal.branch_table import BranchSerializer, branch_rows
from apps.wan.pairs.portal.branches import branches_add
from apps.wan.pairs.portal.drills import drill_cancel, drill_plan
from apps.wan.pairs.portal.maps import map_set
from apps.wan.pairs.portal.models import Drill, FailoverEvent, MapEpoch, SitePair, VirtualSubnet, WanLink
from apps.wan.pairs.portal.selectors import former_links_of, links_of_user, pairs_of
from apps.wan.pairs.portal.serializers import (
    FailoverSerializer,
    FailoverTestSerializer,
    MapChangeSerializer,
    MapSerializer,
    NewFailoverTestSerializer,
    SitePairSerializer,
    StandbySerializer,
    VirtualSubnetSerializer,
    WanLinkSerializer,
)
from apps.wan.standby.portal.models import Standby
from apps.wan.standby.portal.services import standby_delete, standby_save
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import within_sites
from nfvportal.portal.inventory.api.csv_actions import CsvActions
from nfvportal.portal.inventory.api.serializers import JoinLineSerializer
from nfvportal.portal.inventory.enrolment import join_line, portal_url
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.services import with_fields
from nfvportal.portal.jobs.api.serializers import JobSerializer
from nfvportal.portal.web.rest.entity_tags import check_match
from nfvportal.portal.web.rest.parsers import BoundedJSONParser
from nfvportal.portal.web.rest.permissions import ViewerReadsAdminWrites
from nfvportal.portal.web.rest.strict import check_filters, choice_filter, number_filter, text_filter
from nfvportal.portal.web.rest.table_export import (
    EXPORT_RESPONSES,
    FORMAT_PARAMETER,
    FileNegotiation,
    export_format,
    table_response,
)
from nfvportal.portal.web.rest.table_upload import FILE_PARSERS, FILE_REQUEST, has_media_type, uploaded_table
from nfvportal.portal.web.rest.views import READ_BY_SITE, EditViewSet, ReadViewSet, accepted

MAX_SAMPLES = 10_000
DEFAULT_SPAN = timedelta(minutes=5)
Row = TypeVar("Row", bound=Model)


def _filters(**described: str) -> Any:
    """Document the filters of a list."""
    parameters = [
        OpenApiParameter(name, OpenApiTypes.STR, description=words) for name, words in described.items()
    ]
    return extend_schema_view(list=extend_schema(parameters=parameters))


def _listed(view: ReadViewSet, rows: QuerySet[Row], **paths: str) -> QuerySet[Row]:
    """Return rows, filtered in lists: filter name -> path of the field."""
    if view.action != "list":
        return rows
    given = {path: text_filter(view.request, name) for name, path in paths.items()}
    return rows.filter(**{path: value for path, value in given.items() if value})


@_filters(name="name of a site pair", site="name of the branch's site")
class SitePairViewSet(CsvActions, EditViewSet):
    """Site pairs with their links and virtual subnets."""

    by_site = (*READ_BY_SITE, "export")
    site_paths = ("gateway_a__site", "gateway_b__site")
    permission_classes = (ViewerReadsAdminWrites,)
    serializer_class = SitePairSerializer
    csv_table = "site-pairs"
    filters: ClassVar[tuple[str, ...]] = ("name", "site")

    def get_queryset(self) -> QuerySet[SitePair]:
        """Return all site pairs, filtered in lists."""
        return _listed(self, described_pairs(), name="name", site="gateway_a__site__name")


class StandbyViewSet(EditViewSet):
    """Standby gateways for high availability."""

    by_site = READ_BY_SITE
    site_paths = ("gateway__site",)
    permission_classes = (ViewerReadsAdminWrites,)
    serializer_class = StandbySerializer

    def save_fields(self, entity: Standby, fields: Mapping[str, Any]) -> Standby:
        """Save without a router ID, which then follows from the row's."""
        return standby_save(standby=with_fields(entity, fields), actor=self.request.user)

    def delete_entity(self, entity: Standby) -> None:
        """Delete one that has no standby; the section would remove that first."""
        standby_delete(standby=entity, actor=self.request.user)


@_filters(pair="name of a site pair")
class FailoverTestViewSet(ReadViewSet):
    """Failover tests, newest first. A test blocks one link for a set time."""

    by_site = (*READ_BY_SITE, "create", "destroy")
    site_paths = ("wan_link__pair__gateway_a__site", "wan_link__pair__gateway_b__site")
    serializer_class = FailoverTestSerializer
    keyset: ClassVar[tuple[str, ...]] = ("-id",)
    filters: ClassVar[tuple[str, ...]] = ("pair",)

    def get_queryset(self) -> QuerySet[Drill]:
        """Return all drills, filtered in lists."""
        return _listed(self, Drill.objects.select_related("wan_link__link"), pair="wan_link__pair__name")

    @extend_schema(request=NewFailoverTestSerializer)
    def create(self, request: Request) -> Response:
        """Start or schedule a failover test. It starts only if another link is up."""
        asked = NewFailoverTestSerializer(data=request.data)
        asked.is_valid(raise_exception=True)
        link = links_of_user(request.user).filter(link__name=asked.validated_data.pop("link")).first()
        if link is None:
            raise InvalidInputError("link", "must be the name of a WAN link")
        drill = drill_plan(link=link, **asked.validated_data, actor=request.user)
        return Response(FailoverTestSerializer(drill).data, status=201)

    def destroy(self, request: Request, pk: str) -> Response:
        """Cancel a scheduled test, or stop a running one."""
        drill_cancel(drill=self.get_object(), actor=request.user)
        return Response(status=204)


class BranchesView(APIView):
    """Bulk creation of branches."""

    permission_classes = (ViewerReadsAdminWrites,)

    @extend_schema(request=BranchSerializer(many=True), responses={201: JoinLineSerializer(many=True)})
    def post(self, request: Request) -> Response:
        """Add branches in one transaction, and return the enrolment command of each gateway."""
        rows = BranchSerializer(data=request.data, many=True, allow_empty=False)
        rows.is_valid(raise_exception=True)
        pairs = branches_add(branches=rows.validated_data, actor=request.user)
        lines = [
            {"device": pair.gateway_a.name, "line": join_line(portal_url(request), code)}
            for pair, code in pairs
        ]
        return Response(JoinLineSerializer(lines, many=True).data, status=201)


class BranchImportView(APIView):
    """Bulk creation of branches as a job."""

    permission_classes = (ViewerReadsAdminWrites,)
    parser_classes = (BoundedJSONParser, *FILE_PARSERS)

    @extend_schema(
        request={"application/json": BranchSerializer(many=True), **FILE_REQUEST},
        responses={202: JobSerializer},
    )
    def post(self, request: Request) -> Response:
        """Start a job that adds all branches of a list or table, or none. It generates no enrolment commands."""
        check_filters(request, (), paged=False)
        if has_media_type(request, "application/json"):
            BranchSerializer(data=request.data, many=True, allow_empty=False).is_valid(raise_exception=True)
            bodies = cast("list[dict[str, Any]]", request.data)
        else:
            bodies = [body for _, body in branch_rows(*uploaded_table(request))]
        assert isinstance(request.user, User)
        job = branch_import_start(bodies=bodies, user=request.user)
        return accepted(job.id, JobSerializer(job).data)


@_filters(pair="name of a site pair")
class WanLinkViewSet(ReadViewSet):
    """WAN links with their state and latest measurement."""

    by_site = READ_BY_SITE
    site_paths = ("pair__gateway_a__site", "pair__gateway_b__site")
    serializer_class = WanLinkSerializer
    filters: ClassVar[tuple[str, ...]] = ("pair",)

    def get_queryset(self) -> QuerySet[WanLink]:
        """Return all WAN links, filtered in lists."""
        return _listed(self, selectors.wan_link_list(), pair="pair__name")

    def get_object(self) -> WanLink:
        """Return one link, whose gateway then sends fast samples for a while."""
        row: WanLink = super().get_object()
        pair_lease(row.pair.name, is_script=True)
        return row


@_filters(pair="name of a site pair")
class VirtualSubnetViewSet(ReadViewSet):
    """Virtual subnets."""

    by_site = READ_BY_SITE
    site_paths = ("pair__gateway_a__site", "pair__gateway_b__site")
    serializer_class = VirtualSubnetSerializer
    filters: ClassVar[tuple[str, ...]] = ("pair",)

    def get_queryset(self) -> QuerySet[VirtualSubnet]:
        """Return all virtual subnets, filtered in lists."""
        return _listed(self, VirtualSubnet.objects.select_related("pair", "home__link"), pair="pair__name")


@_filters(pair="name of a site pair")
class MapEpochViewSet(ReadViewSet):
    """History of subnet maps, newest first."""

    by_site = READ_BY_SITE
    site_paths = ("pair__gateway_a__site", "pair__gateway_b__site")
    serializer_class = MapSerializer
    keyset: ClassVar[tuple[str, ...]] = ("-id",)
    filters: ClassVar[tuple[str, ...]] = ("pair",)

    def get_queryset(self) -> QuerySet[MapEpoch]:
        """Return all maps, filtered in lists."""
        return _listed(self, MapEpoch.objects.all(), pair="pair__name")


@_filters(link="name of a link", pair="name of a site pair")
class FailoverViewSet(ReadViewSet):
    """Failovers, newest first."""

    by_site = READ_BY_SITE
    site_paths = ("wan_link__pair__gateway_a__site", "wan_link__pair__gateway_b__site")
    serializer_class = FailoverSerializer
    keyset: ClassVar[tuple[str, ...]] = ("-detected_at", "-id")
    filters: ClassVar[tuple[str, ...]] = ("link", "pair")

    def get_queryset(self) -> QuerySet[FailoverEvent]:
        """Return failovers, filtered in lists."""
        rows = selectors.failover_list()
        return _listed(self, rows, link="wan_link__link__name", pair="wan_link__pair__name")


class MapView(APIView):
    """The current subnet map."""

    by_site = ("get", "put")

    @extend_schema(responses=MapSerializer, parameters=[OpenApiParameter("pair", OpenApiTypes.STR)])
    def get(self, request: Request) -> Response:
        """Return the subnet map of a site pair. ``pair`` is optional if there is only one."""
        check_filters(request, ("pair",), paged=False)
        return _map_answer(_newest(_pair(request)))

    @extend_schema(
        request=MapChangeSerializer,
        responses=MapSerializer,
        parameters=[OpenApiParameter("pair", OpenApiTypes.STR)],
    )
    def put(self, request: Request) -> Response:
        """Set the preferred links of virtual subnets. Requires ``If-Match`` with the map's ETag."""
        check_filters(request, ("pair",), paged=False)
        pair = _pair(request)
        check_match(request, _tag(_newest(pair)))
        serializer = MapChangeSerializer(data=request.data)
        serializer.is_valid(raise_exception=True)
        fields = serializer.validated_data
        epoch = map_set(pair=pair, homes=fields["mapping"], actor=request.user, reason=fields["reason"])
        return _map_answer(epoch)


class SampleView(APIView):
    """Measurements of one link over time."""

    by_site = ("get",)

    @extend_schema(
        responses=OpenApiTypes.OBJECT,
        parameters=[
            OpenApiParameter("link", OpenApiTypes.STR, required=True),
            OpenApiParameter(
                "since", OpenApiTypes.NUMBER, description="epoch seconds; five minutes ago by default"
            ),
            OpenApiParameter("resolution", OpenApiTypes.STR, enum=list(history.SERIES)),
        ],
    )
    def get(self, request: Request) -> Response:
        """Return samples from ``since`` on, ascending, at most 10,000. ``raw`` has summaries where there are none."""
        check_filters(request, ("link", "since", "resolution"), paged=False)
        name = text_filter(request, "link")
        known = links_of_user(request.user).filter(link__name=name)
        row = known.first() or former_links_of(request.user).filter(name=name).first()
        if row is None:
            raise InvalidInputError("link", "must be the name of a WAN link")
        since_s = number_filter(request, "since")
        try:
            since = (
                datetime.fromtimestamp(since_s, UTC) if since_s is not None else timezone.now() - DEFAULT_SPAN
            )
        except (ValueError, OverflowError, OSError) as error:
            raise InvalidInputError("since", "must be a time in epoch seconds") from error
        resolution = choice_filter(request, "resolution", history.SERIES) or "raw"
        if resolution == "raw" and isinstance(row, WanLink):
            pair_lease(row.pair.name, is_script=True)
        samples = history.link_series(row.pk, since, resolution, MAX_SAMPLES)
        return Response({"link": name, "resolution": resolution, "samples": samples})


class ReportView(APIView):
    """Monthly availability report; months are in UTC."""

    by_site = ("get",)
    filters: ClassVar[tuple[str, ...]] = ("month",)
    parameters: ClassVar = [
        OpenApiParameter("month", OpenApiTypes.STR, description="e.g. 2026-12; the current month by default")
    ]

    @extend_schema(responses=OpenApiTypes.OBJECT, parameters=parameters)
    def get(self, request: Request) -> Response:
        """Return the month's sites and links, the least available first, each with its failures."""
        since, until, report = self.month(request)
        return Response({"since_s": since.timestamp(), "until_s": until.timestamp(), **report._asdict()})

    def month(self, request: Request) -> tuple[datetime, datetime, Report]:
        """Return the month that is asked for, as far as it has passed, and its report."""
        check_filters(request, self.filters, paged=False)
        now = datetime.now(UTC)
        text = text_filter(request, "month") or f"{now:%Y-%m}"
        try:
            since = datetime.strptime(text, "%Y-%m").replace(tzinfo=UTC)
            until = min(now, (since + timedelta(days=31)).replace(day=1))
        except (ValueError, OverflowError) as error:
            raise InvalidInputError("month", "must be a month like 2026-12") from error
        if since > now:
            raise InvalidInputError("month", f"must be {now:%Y-%m} or earlier")
        return since, until, month_report(request.user, since, until)


class HostSettingsView(APIView):
    """MPTCP configuration files for a host without an agent."""

    by_site = ("get",)

    @extend_schema(
        responses=OpenApiTypes.OBJECT,
        parameters=[
            OpenApiParameter("device", OpenApiTypes.STR, required=True, description="name of the host")
        ],
    )
    def get(self, request: Request) -> Response:
        """Return system, path, text and mode of each file."""
        check_filters(request, ("device",), paged=False)
        devices = within_sites(Device.objects.all(), request.user, "site")
        device = get_object_or_404(devices, name=text_filter(request, "device"))
        return Response({"files": [file._asdict() for file in host_files(device)]})


class ReportExportView(ReportView):
    """The availability report as a table."""

    filters = ("month", "format", "table")
    content_negotiation_class = FileNegotiation

    @extend_schema(
        responses=EXPORT_RESPONSES,
        parameters=[
            *ReportView.parameters,
            FORMAT_PARAMETER,
            OpenApiParameter("table", enum=["links", "sites"]),
        ],
    )
    def get(self, request: Request) -> HttpResponse:  # type: ignore[override]  # a file
        """Return the month's links, or its sites, as CSV or as an Excel workbook."""
        since, _, (sites, links) = self.month(request)
        if choice_filter(request, "table", ("links", "sites")) == "sites":
            columns = [name for name in SiteReport.__annotations__ if name not in ("failures", "site_id")]
            return table_response(f"wan-sites-{since:%Y-%m}", columns, sites, export_format(request))
        columns = [name for name in LinkReport.__annotations__ if name not in ("failures", "classes")]
        return table_response(f"wan-{since:%Y-%m}", columns, links, export_format(request))


class ChartView(APIView):
    """Plotly figures for external dashboards."""

    @extend_schema(
        responses=OpenApiTypes.OBJECT,
        parameters=[
            OpenApiParameter("name", OpenApiTypes.STR, OpenApiParameter.PATH, enum=["goodput", "failovers"])
        ],
    )
    def get(self, request: Request, name: str) -> Response:
        """Return a figure with ``data`` and ``layout``."""
        check_filters(request, (), paged=False)
        figures: dict[str, Any] = {"goodput": _goodput_figure, "failovers": _failover_figure}
        if name not in figures:
            raise Http404(f"no chart {name}; available: {', '.join(figures)}")
        return Response(figures[name]())


def _goodput_figure() -> dict[str, Any]:
    capacity_bps = sum(row.link.capacity_bps for row in selectors.wan_link_list())
    return goodput_figure(selectors.goodput_list(), capacity_bps)


def _failover_figure() -> dict[str, Any]:
    rows = selectors.failover_list()[: selectors.FAILOVERS_SHOWN]
    return failover_figure([selectors.failover_data(row) for row in rows])


def _pair(request: Request) -> SitePair:
    name = text_filter(request, "pair")
    seen = pairs_of(request.user)
    pairs = list(seen.filter(name=name) if name else seen[:2])
    if not pairs:
        raise Http404(f"no site pair {name}" if name else "there is no site pair yet")
    if len(pairs) > 1:
        raise InvalidInputError("pair", "is required, since there is more than one site pair")
    return pairs[0]


def _newest(pair: SitePair) -> MapEpoch:
    epoch = selectors.map_get(pair)
    if epoch is None:
        raise Http404(f"{pair.name} has no map yet")
    return epoch


def _tag(epoch: MapEpoch) -> str:
    return f'"{epoch.pair_id}-{epoch.number}"'


def _map_answer(epoch: MapEpoch) -> Response:
    return Response(MapSerializer(epoch).data, headers={"ETag": _tag(epoch)})

"""Export and import for every table of ``CSV_TABLES`` that has a REST view."""

from typing import Any

from django.contrib.auth.models import User
from django.http import HttpResponse
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, OpenApiResponse, extend_schema
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.viewsets import GenericViewSet

from nfvportal.common.inputs.tables import TableContent
from nfvportal.common.inputs.values import parse_flag
from nfvportal.portal.inventory.api.serializers import ImportFileSerializer, ImportSerializer
from nfvportal.portal.inventory.tables.csv_exchange import columns_of, table_rows, table_values
from nfvportal.portal.inventory.tables.import_job import import_start
from nfvportal.portal.jobs.api.serializers import JobSerializer
from nfvportal.portal.web.rest.parsers import BoundedJSONParser
from nfvportal.portal.web.rest.strict import check_filters
from nfvportal.portal.web.rest.table_export import (
    EXPORT_RESPONSES,
    FORMAT_PARAMETER,
    FileNegotiation,
    export_format,
    table_response,
)
from nfvportal.portal.web.rest.table_upload import FILE_PARSERS, FILE_REQUEST, has_media_type, uploaded_table
from nfvportal.portal.web.rest.views import accepted


class CsvActions(GenericViewSet[Any]):
    """``export/`` and ``import/`` beside a list; ``csv_table`` is its name in ``CSV_TABLES``."""

    csv_table: str

    @extend_schema(responses=EXPORT_RESPONSES, parameters=[FORMAT_PARAMETER], filters=False)
    @action(detail=False, url_path="export", content_negotiation_class=FileNegotiation)
    def export(self, request: Request) -> HttpResponse:
        """Return all rows as CSV or as an Excel workbook."""
        check_filters(request, ("format",), paged=False)
        rows = table_values(self.csv_table, self.filter_queryset(table_rows(self.csv_table)))
        return table_response(self.csv_table, list(columns_of(self.csv_table)), rows, export_format(request))

    @extend_schema(
        request={
            "application/json": ImportSerializer,
            **FILE_REQUEST,
            "multipart/form-data": ImportFileSerializer,
        },
        parameters=[OpenApiParameter("dry_run", OpenApiTypes.BOOL, description="Validate without saving.")],
        responses={202: OpenApiResponse(JobSerializer)},
    )
    @action(
        detail=False,
        methods=["post"],
        url_path="import",
        parser_classes=[BoundedJSONParser, *FILE_PARSERS],
    )
    def import_csv(self, request: Request) -> Response:
        """Start a job that creates or updates rows from CSV or .xlsx. One invalid row cancels the import."""
        content, source, is_dry_run = _import_body(request)
        is_dry_run |= parse_flag("dry_run", request.query_params.get("dry_run", False))
        assert isinstance(request.user, User)
        job = import_start(
            table=self.csv_table, content=content, source=source, is_dry_run=is_dry_run, user=request.user
        )
        return accepted(job.id, JobSerializer(job).data)


def _import_body(request: Request) -> tuple[TableContent, str, bool]:
    """Return the file, its name, and whether the body asks for a dry run."""
    if has_media_type(request, "application/json"):
        body = ImportSerializer(data=request.data)
        body.is_valid(raise_exception=True)
        return body.validated_data["csv"], "", body.validated_data["dry_run"]
    check_filters(request, ("dry_run",), paged=False)  # a misspelt dry_run must not import
    content, source = uploaded_table(request, ImportFileSerializer)
    is_form = has_media_type(request, "multipart/form-data")
    return content, source, is_form and parse_flag("dry_run", request.POST.get("dry_run", False))

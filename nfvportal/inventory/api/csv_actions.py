"""CSV out and in, for every table of ``CSV_TABLES`` that has a REST view."""

from typing import Any

from django.contrib.auth.models import User
from django.http import HttpResponse
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiResponse, extend_schema
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.viewsets import GenericViewSet

from nfvportal.inventory.api.serializers import ImportSerializer
from nfvportal.inventory.csv_exchange import table_rows, table_to_csv
from nfvportal.jobs.api.serializers import JobSerializer
from nfvportal.jobs.services import job_start
from nfvportal.rest.strict import check_filters
from nfvportal.rest.views import accepted


def csv_answer(table: str, text: str) -> HttpResponse:
    """Return CSV as a file to save."""
    answer = HttpResponse(text, content_type="text/csv; charset=utf-8")
    answer["Content-Disposition"] = f'attachment; filename="{table}.csv"'
    return answer


class CsvActions(GenericViewSet[Any]):
    """``export/`` and ``import/`` beside a list; ``csv_table`` is its name in ``CSV_TABLES``."""

    csv_table: str

    @extend_schema(responses={(200, "text/csv"): OpenApiTypes.STR}, filters=False)
    @action(detail=False, url_path="export")
    def export(self, request: Request) -> HttpResponse:
        """Return all rows as CSV."""
        check_filters(request, (), paged=False)
        rows = self.filter_queryset(table_rows(self.csv_table))
        return csv_answer(self.csv_table, table_to_csv(self.csv_table, rows))

    @extend_schema(request=ImportSerializer, responses={202: OpenApiResponse(JobSerializer)})
    @action(detail=False, methods=["post"], url_path="import")
    def import_csv(self, request: Request) -> Response:
        """Start a job that creates or updates rows from CSV. One invalid row cancels the import."""
        serializer = ImportSerializer(data=request.data)
        serializer.is_valid(raise_exception=True)
        fields = serializer.validated_data
        params = {"table": self.csv_table, "text": fields["csv"], "dry_run": fields["dry_run"]}
        assert isinstance(request.user, User)
        job = job_start(kind="inventory.import_csv", params=params, user=request.user)
        return accepted(job.id, JobSerializer(job).data)

"""Responses that deliver a table as a file, in the format that the client selects."""

from collections.abc import Iterable, Sequence
from typing import Any, Final

from django.http import HttpResponse
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter
from rest_framework.negotiation import DefaultContentNegotiation
from rest_framework.renderers import BaseRenderer
from rest_framework.request import Request

from nfvportal.common.inputs.table_writer import Rows, write_csv, write_excel_csv, write_xlsx
from nfvportal.common.inputs.workbooks import XLSX_MEDIA_TYPE
from nfvportal.portal.web.rest.strict import choice_filter

EXPORT_FORMATS: Final = ("csv", "excel-csv", "xlsx")
FORMAT_PARAMETER: Final = OpenApiParameter(
    "format",
    OpenApiTypes.STR,
    enum=EXPORT_FORMATS,
    description="`csv` (default) for programs; `xlsx` or `excel-csv` for spreadsheets.",
)
EXPORT_RESPONSES: Final[dict[Any, Any]] = {
    (200, "text/csv"): OpenApiTypes.STR,
    (200, XLSX_MEDIA_TYPE): OpenApiTypes.BINARY,
}


class FileNegotiation(DefaultContentNegotiation):
    """Allows any ``Accept`` header, such as ``text/csv``. The renderer is needed only for errors."""

    def select_renderer(
        self, request: Request, renderers: Iterable[BaseRenderer], format_suffix: str | None = None
    ) -> tuple[BaseRenderer, str]:
        """Return the first renderer."""
        renderer = next(iter(renderers))
        return renderer, renderer.media_type


def export_format(request: Request) -> str:
    """Return the query parameter ``format``; see ``choice_filter``."""
    return choice_filter(request, "format", EXPORT_FORMATS) or "csv"


def table_response(name: str, columns: Sequence[str], rows: Rows, file_format: str) -> HttpResponse:
    """Return a table as a download in one of ``EXPORT_FORMATS``. ``name`` has no extension."""
    if file_format == "xlsx":
        response = HttpResponse(write_xlsx(columns, rows, name), content_type=XLSX_MEDIA_TYPE)
    else:
        write = write_excel_csv if file_format == "excel-csv" else write_csv
        response = HttpResponse(write(columns, rows), content_type="text/csv; charset=utf-8")
    extension = file_format.removeprefix("excel-")
    response["Content-Disposition"] = f'attachment; filename="{name}.{extension}"'
    return response

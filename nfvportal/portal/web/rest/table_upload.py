"""Requests that carry a table: as the body itself, or as the part ``file`` of a multipart form."""

from collections.abc import Mapping
from typing import IO, Any, Final

from django.conf import settings
from django.core.exceptions import RequestDataTooBig
from drf_spectacular.types import OpenApiTypes
from rest_framework import serializers
from rest_framework.parsers import BaseParser, MultiPartParser
from rest_framework.request import Request

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.tables import MAX_TABLE_BYTES, TableContent, table_content
from nfvportal.common.inputs.workbooks import XLSX_MEDIA_TYPE
from nfvportal.portal.web.rest.strict import StrictSerializer

_FILE_MEDIA_TYPES: Final = ("text/csv", "text/tab-separated-values", XLSX_MEDIA_TYPE)
# Clients also label tables with these, and the content decides anyway.
_GENERIC_MEDIA_TYPES: Final = ("text/plain", "application/vnd.ms-excel", "application/octet-stream")


class _FileParser(BaseParser):
    """Reads a request body that is the file itself."""

    def parse(
        self, stream: IO[Any], media_type: str | None = None, parser_context: Mapping[str, Any] | None = None
    ) -> Any:
        """Return the body's ``TableContent``."""
        charset = (parser_context or {}).get("encoding", "")
        return table_content(stream.read(MAX_TABLE_BYTES + 1), "body", charset)


class TableFileSerializer(StrictSerializer):
    """A CSV or .xlsx file."""

    file = serializers.FileField()


FILE_PARSERS: Final[list[type[BaseParser]]] = [
    MultiPartParser,
    *(
        type("FileParser", (_FileParser,), {"media_type": media_type})
        for media_type in (*_FILE_MEDIA_TYPES, *_GENERIC_MEDIA_TYPES)
    ),
]
# The request bodies for the OpenAPI schema.
FILE_REQUEST: Final[dict[str, Any]] = {
    "multipart/form-data": TableFileSerializer,
    **dict.fromkeys(_FILE_MEDIA_TYPES, OpenApiTypes.BINARY),
}


def has_media_type(request: Request, media_type: str) -> bool:
    """Whether a request's body has a media type, with any parameters."""
    return request.content_type.partition(";")[0].strip().lower() == media_type


def uploaded_table(
    request: Request, form_class: type[TableFileSerializer] = TableFileSerializer
) -> tuple[TableContent, str]:
    """Return the table of a request to a view with ``FILE_PARSERS``, and its file name if it has one.

    Raises:
        InvalidInputError: the body is empty, too large, or neither text nor a workbook.
    """
    if int(request.META.get("CONTENT_LENGTH") or 0) > settings.DATA_UPLOAD_MAX_MEMORY_SIZE:
        raise RequestDataTooBig
    data: Any = request.data
    if isinstance(data, str | bytes):
        return data, ""
    if not has_media_type(request, "multipart/form-data"):
        raise InvalidInputError("body", "is empty")
    form = form_class(data=data)
    form.is_valid(raise_exception=True)
    upload = form.validated_data["file"]
    return table_content(upload.read(MAX_TABLE_BYTES + 1), upload.name, upload.charset or ""), upload.name

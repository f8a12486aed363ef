"""REST of the configuration: export, diff, apply and the JSON Schema."""

from typing import Any, Final

from django.contrib.auth.models import User
from django.http import HttpResponse
from django.shortcuts import get_object_or_404
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema
from rest_framework import exceptions, status
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.documents import DOCUMENT_MAX_BYTES
from nfvportal.common.inputs.text import decode
from nfvportal.common.inputs.values import parse_flag, split_list
from nfvportal.portal.config.api.serializers import ConfigRunSerializer
from nfvportal.portal.config.models import ConfigRun, RunAction
from nfvportal.portal.config.render import FORMATS, document_text
from nfvportal.portal.config.runs import run_data, run_list, run_start
from nfvportal.portal.config.schema import config_schema
from nfvportal.portal.config.services import config_export
from nfvportal.portal.web.rest.permissions import AdminOnly
from nfvportal.portal.web.rest.problems import CONTENT_TYPE, problem
from nfvportal.portal.web.rest.strict import check_filters, choice_filter, text_filter

SOURCE: Final = "request"
_DOCUMENT: Final = {"application/yaml": OpenApiTypes.STR, "application/json": OpenApiTypes.OBJECT}
_RUN_RESPONSES: Final = {200: ConfigRunSerializer, 202: ConfigRunSerializer}
_PRUNE: Final = OpenApiParameter(
    "prune", bool, description="Delete objects that the document's sections omit."
)
_FORCE: Final = OpenApiParameter("force", bool, description="Allow pruning most of a large section.")


def export_response(syntax: str, sections: list[str]) -> HttpResponse:
    """Return the configuration as a file to save."""
    text = document_text(config_export(sections), syntax)
    response = HttpResponse(text, content_type=f"application/{syntax}; charset=utf-8")
    response["Content-Disposition"] = f'attachment; filename="nfvportal.{syntax}"'
    return response


class ExportView(APIView):
    """The configuration as one document."""

    permission_classes = (AdminOnly,)

    def perform_content_negotiation(self, request: Request, force: bool = False) -> Any:
        """Accept ``Accept: application/yaml``, for which there is no renderer."""
        return super().perform_content_negotiation(request, force=True)

    @extend_schema(
        parameters=[
            OpenApiParameter("format", str, description="yaml (the default) or json."),
            OpenApiParameter("section", str, description="Comma-separated sections; the default is all."),
        ],
        responses={(200, media_type): shape for media_type, shape in _DOCUMENT.items()},
    )
    def get(self, request: Request) -> HttpResponse:
        """Export the configuration. Secrets are replaced by references."""
        check_filters(request, ("format", "section"), paged=False)
        wants_json = request.headers.get("Accept", "").startswith("application/json")
        syntax = choice_filter(request, "format", FORMATS) or ("json" if wants_json else "yaml")
        return export_response(syntax, split_list(",".join(request.query_params.getlist("section"))))


class SchemaView(APIView):
    """The JSON Schema of configuration documents. Like the OpenAPI document it is public, so editors can load it."""

    permission_classes = ()

    @extend_schema(responses=OpenApiTypes.OBJECT)
    def get(self, request: Request) -> Response:
        """Return the JSON Schema for the core and the enabled apps."""
        check_filters(request, (), paged=False)
        return Response(config_schema())


class DiffView(APIView):
    """The changes that a document would make."""

    permission_classes = (AdminOnly,)

    @extend_schema(request=_DOCUMENT, parameters=[_PRUNE, _FORCE], responses=_RUN_RESPONSES)
    def post(self, request: Request) -> Response:
        """Compare a YAML or JSON document with the configuration. After a 202, poll the URL in `Location`."""
        check_filters(request, ("prune", "force"), paged=False)
        return _started(request, RunAction.DIFF)


class ApplyView(APIView):
    """Changes the configuration to match a document."""

    permission_classes = (AdminOnly,)

    @extend_schema(
        request=_DOCUMENT,
        parameters=[
            _PRUNE,
            _FORCE,
            OpenApiParameter("digest", str, description="Require the changes of this diff."),
        ],
        responses=_RUN_RESPONSES,
    )
    def post(self, request: Request) -> Response:
        """Apply a YAML or JSON document completely or not at all. After a 202, poll the URL in `Location`."""
        check_filters(request, ("prune", "force", "digest"), paged=False)
        return _started(request, RunAction.APPLY)


class RunView(APIView):
    """The state and result of a diff or an apply."""

    permission_classes = (AdminOnly,)

    @extend_schema(responses=ConfigRunSerializer)
    def get(self, request: Request, pk: int) -> Response:
        """Return a run. Runs are kept for two days."""
        check_filters(request, (), paged=False)
        return Response(run_data(get_object_or_404(run_list(), pk=pk)))


def _started(request: Request, action: RunAction) -> Response:
    if request.content_type.startswith("multipart/"):
        raise exceptions.UnsupportedMediaType(
            request.content_type, "send the YAML or JSON document as the body"
        )
    prune, force = (parse_flag(name, request.query_params.get(name, "false")) for name in ("prune", "force"))
    digest = text_filter(request, "digest", 64)
    text = decode(request.body, "body", DOCUMENT_MAX_BYTES, request.encoding or "")
    if not text.strip():
        raise InvalidInputError("body", "must be a YAML or JSON document")
    assert isinstance(request.user, User)
    run = run_start(
        action=action, files=[(SOURCE, text)], user=request.user, prune=prune, force=force, digest=digest
    )
    if run.error:
        errors = [{**each, "limit": each["message"]} for each in run.problems]
        return Response(problem(400, run.error, errors=errors), status=400, content_type=CONTENT_TYPE)
    return Response(run_data(run)) if run.job is None else run_accepted(run)


def run_accepted(run: ConfigRun) -> Response:
    """Return 202 with the address of a run that has a job."""
    location = f"/api/v1/config/runs/{run.pk}/"
    return Response(run_data(run), status=status.HTTP_202_ACCEPTED, headers={"Location": location})

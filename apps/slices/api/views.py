"""REST views of ``slices``."""

from collections.abc import Mapping
from typing import Any

from drf_spectacular.utils import extend_schema, extend_schema_view
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from apps.slices.api.serializers import SliceDecisionSerializer, SliceRejectionSerializer, SliceSerializer
from apps.slices.formats.request import TEMPLATES
from apps.slices.models import Slice
from apps.slices.services.admission import slice_preview
from apps.slices.services.lifecycle import slice_delete, slice_replan, slice_save, slices_lock
from apps.slices.services.network import RejectedError
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.web.rest.problems import ConflictError
from nfvportal.portal.web.rest.views import EditViewSet, tagged


@extend_schema_view(create=extend_schema(responses={201: SliceSerializer, 409: SliceRejectionSerializer}))
class SliceViewSet(EditViewSet):
    """Network slices."""

    serializer_class = SliceSerializer

    def get_object(self) -> Any:
        """Take the app's lock before the row is locked for a change."""
        if self.action in ("update", "partial_update", "destroy"):
            slices_lock()
        return super().get_object()

    def save_fields(self, entity: Slice, fields: Mapping[str, Any]) -> Slice:
        """Admit a new or changed slice."""
        return slice_save(entity if entity.pk else None, fields, self.request.user)

    def delete_entity(self, entity: Slice) -> None:
        """Delete a slice."""
        slice_delete(entity, self.request.user)

    def handle_exception(self, exc: Exception) -> Response:
        """Answer a conflict with 409, and add the details of a rejection."""
        response = super().handle_exception(
            ConflictError(str(exc)) if isinstance(exc, StateConflictError) else exc
        )
        if isinstance(exc, RejectedError):
            response.data |= exc.rejection
        return response

    @extend_schema(responses=SliceDecisionSerializer)
    @action(detail=False, methods=["post"], url_path="dry-run")
    def dry_run(self, request: Request) -> Response:
        """Return the plan or the rejection without booking anything. An existing name previews a change."""
        return Response(slice_preview(request.data))

    @extend_schema(request=None, responses={200: SliceSerializer, 409: SliceRejectionSerializer})
    @action(detail=True, methods=["post"])
    def replan(self, request: Request, pk: str) -> Response:
        """Move the slice if its path no longer fits, or retry it if it failed."""
        slice_replan(self.get_object(), reason=f"requested by {request.user}", actor=request.user)
        return tagged(self.get_serializer(self.get_object()).data)


class TemplatesView(APIView):
    """Slice templates."""

    @extend_schema(responses=dict)
    def get(self, request: Request) -> Response:
        """Return the fields that each template sets."""
        return Response(TEMPLATES)

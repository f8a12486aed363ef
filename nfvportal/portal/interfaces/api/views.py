"""REST of events, queries and actions. The declarations, not these views, decide who may call what."""

from typing import Any, ClassVar

from django.contrib.auth.models import User
from django.db.models import QuerySet
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema, extend_schema_view
from rest_framework.decorators import action
from rest_framework.exceptions import NotFound
from rest_framework.permissions import BasePermission
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from nfvportal.common.checks import object_of
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import Role, has_role, within_sites
from nfvportal.portal.accounts.models import ApiToken
from nfvportal.portal.events.cursor import events_after
from nfvportal.portal.events.models import Event
from nfvportal.portal.interfaces.api.serializers import (
    ActionRunSerializer,
    EventPageSerializer,
    InterfacesSerializer,
)
from nfvportal.portal.interfaces.catalogue import event_named
from nfvportal.portal.interfaces.contract import Caller, NotProvidedError, StateConflictError
from nfvportal.portal.interfaces.models import ActionRun
from nfvportal.portal.interfaces.selectors import action_run_list, interfaces_data
from nfvportal.portal.interfaces.services import action_run, action_undo, query_run
from nfvportal.portal.web.rest.problems import ConflictError
from nfvportal.portal.web.rest.strict import check_filters, text_filter, whole_filter
from nfvportal.portal.web.rest.views import ReadViewSet

RUN_FILTERS = ("action", "subject", "actor")


class HasAnyRole(BasePermission):
    """Admits every viewer, including site-restricted ones."""

    message = "this requires the role viewer"

    def has_permission(self, request: Request, view: APIView) -> bool:
        """Decide before the view runs."""
        return has_role(request.user, Role.VIEWER, by_site=True)


class InterfaceView(APIView):
    """Turns a request into a caller, and the errors of a call into HTTP statuses."""

    permission_classes = (HasAnyRole,)

    def caller(self) -> Caller:
        """Return the requesting user, with the scope of the token."""
        user, token = self.request.user, self.request.auth
        assert isinstance(user, User)
        return Caller(
            user, is_read_only=isinstance(token, ApiToken) and not token.can_write, request=self.request
        )

    def handle_exception(self, exc: Exception) -> Response:
        """Respond with 404 for what no enabled app provides, and with 409 for a conflict."""
        if isinstance(exc, NotProvidedError):
            exc = NotFound(str(exc))
        elif isinstance(exc, StateConflictError):
            exc = ConflictError(str(exc))
        return super().handle_exception(exc)


class CatalogueView(InterfaceView):
    """Discovery."""

    @extend_schema(responses=InterfacesSerializer)
    def get(self, request: Request) -> Response:
        """List the events, queries and actions of the enabled apps, with their JSON Schemas."""
        check_filters(request, (), paged=False)
        return Response(interfaces_data(self.caller()))


class QueryView(InterfaceView):
    """Queries."""

    @extend_schema(request=OpenApiTypes.OBJECT, responses=OpenApiTypes.OBJECT)
    def post(self, request: Request, query: str) -> Response:
        """Run a query with the body as its input. A read-only token is enough."""
        check_filters(request, (), paged=False)
        return Response(query_run(query, object_of("", request.data), self.caller()))


class ActionView(InterfaceView):
    """Actions."""

    @extend_schema(
        request=OpenApiTypes.OBJECT,
        responses=ActionRunSerializer,
        parameters=[
            OpenApiParameter(
                "Idempotency-Key",
                location=OpenApiParameter.HEADER,
                description="A repeated request with the same key returns the first run.",
            )
        ],
    )
    def post(self, request: Request, action: str) -> Response:
        """Run an action with the body as its input."""
        check_filters(request, (), paged=False)
        key = request.headers.get("Idempotency-Key", "")
        run = action_run(action, object_of("", request.data), self.caller(), idempotency_key=key)
        return Response(ActionRunSerializer(run).data)


class EventsView(InterfaceView):
    """Following events."""

    @extend_schema(
        responses=EventPageSerializer,
        parameters=[
            OpenApiParameter(
                "cursor", description="From the last response. Omit it to start now; 0: the oldest event."
            ),
            OpenApiParameter("type", many=True, description="Default: all declared types."),
            OpenApiParameter("page_size", int, description="1 to 500; default 100."),
        ],
    )
    def get(self, request: Request) -> Response:
        """Return the events after a cursor, oldest first."""
        check_filters(request, ("type",))
        types = request.query_params.getlist("type")
        for name in types:
            event_named(name)
        events = Event.objects.filter(type__in=types or registry().events)
        page = events_after(
            request.query_params.get("cursor", ""),
            within_sites(events, request.user, device="device_id"),
            whole_filter(request, "page_size", 1, 500) or 100,
        )
        return Response(EventPageSerializer(page).data)


@extend_schema_view(list=extend_schema(parameters=[OpenApiParameter(name) for name in RUN_FILTERS]))
class ActionRunViewSet(InterfaceView, ReadViewSet):
    """Actions that users, rules and apps ran, newest first. Site-restricted users see only their own."""

    queryset = ActionRun.objects.all()
    serializer_class = ActionRunSerializer
    keyset: ClassVar[tuple[str, ...]] = ("-id",)
    filters: ClassVar[tuple[str, ...]] = RUN_FILTERS
    lookup_value_converter = "int"

    def filter_queryset(self, queryset: QuerySet[Any, Any]) -> QuerySet[Any, Any]:
        """Keep the runs that the user may see and asked for."""
        wanted = {name: value for name in RUN_FILTERS if (value := text_filter(self.request, name))}
        return action_run_list(self.request.user).filter(**wanted)

    @extend_schema(request=None)
    @action(detail=True, methods=["post"])
    def undo(self, request: Request, pk: int) -> Response:
        """Undo the action. This requires the action's own permission; repeating it changes nothing."""
        return Response(ActionRunSerializer(action_undo(self.get_object().pk, self.caller())).data)

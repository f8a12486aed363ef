"""REST of automation rules."""

from typing import ClassVar

from django.db import transaction
from django.db.models import QuerySet
from django.shortcuts import get_object_or_404
from drf_spectacular.utils import OpenApiParameter, extend_schema, extend_schema_view
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response

from nfvportal.portal.automation.api.serializers import (
    AutomationMatchSerializer,
    AutomationRuleSerializer,
    DryRunResultSerializer,
    DryRunSerializer,
)
from nfvportal.portal.automation.dry_run import DEFAULT_HOURS, MAX_HOURS, DryRun, dry_run
from nfvportal.portal.automation.models import Match, Outcome, Rule
from nfvportal.portal.web.rest.permissions import ReadsByPost
from nfvportal.portal.web.rest.strict import check_filters, choice_filter, text_filter, whole_filter
from nfvportal.portal.web.rest.views import EditViewSet, ReadViewSet, tagged


def draft_dry_run(request: Request) -> DryRun:
    """Replay past events against the rule in a request's body. It has no stored secrets."""
    body = DryRunSerializer(data=request.data)
    body.is_valid(raise_exception=True)
    return dry_run(Rule(**body.validated_data["rule"]), body.validated_data["hours"])


@extend_schema_view(list=extend_schema(parameters=[OpenApiParameter("name")]))
class RuleViewSet(EditViewSet):
    """Automation rules. Changing one also requires the permission of its action."""

    serializer_class = AutomationRuleSerializer
    filters: ClassVar[tuple[str, ...]] = ("name",)
    lookup_value_converter = "int"

    def get_queryset(self) -> QuerySet[Rule]:
        """Return all rules, or the one with a name."""
        rules = super().get_queryset()
        name = text_filter(self.request, "name") if self.action == "list" else ""
        return rules.filter(name=name) if name else rules

    @extend_schema(request=None)
    @action(detail=True, methods=["post"])
    def enable(self, request: Request, pk: int) -> Response:
        """Enable the rule for future events. It then runs with your permissions."""
        return self._switch(pk, is_enabled=True)

    @extend_schema(request=None)
    @action(detail=True, methods=["post"])
    def disable(self, request: Request, pk: int) -> Response:
        """Disable the rule. Undos that it has scheduled still happen."""
        return self._switch(pk, is_enabled=False)

    @extend_schema(request=DryRunSerializer, responses=DryRunResultSerializer)
    @action(detail=False, methods=["post"], url_path="dry-run", permission_classes=[ReadsByPost])
    def dry_run_draft(self, request: Request) -> Response:
        """Replay past events against the rule in the body. Nothing runs and nothing is saved."""
        return Response(DryRunResultSerializer(draft_dry_run(request)).data)

    @extend_schema(
        parameters=[OpenApiParameter("hours", int, default=DEFAULT_HOURS)], responses=DryRunResultSerializer
    )
    @action(detail=True, url_path="dry-run")
    def dry_run_saved(self, request: Request, pk: int) -> Response:
        """Replay past events against a saved rule. Nothing runs."""
        check_filters(request, ("hours",), paged=False)
        hours = whole_filter(request, "hours", 1, MAX_HOURS) or DEFAULT_HOURS
        return Response(DryRunResultSerializer(dry_run(self.get_object(), hours)).data)

    @transaction.atomic
    def _switch(self, pk: int, *, is_enabled: bool) -> Response:
        rule = get_object_or_404(Rule.objects.select_for_update(no_key=True), pk=pk)
        return tagged(self.get_serializer(self.save_fields(rule, {"is_enabled": is_enabled})).data)


@extend_schema_view(
    list=extend_schema(
        parameters=[OpenApiParameter("rule", int), OpenApiParameter("outcome", enum=Outcome.values)]
    )
)
class MatchViewSet(ReadViewSet):
    """What rules did with the events that met their conditions, newest first."""

    serializer_class = AutomationMatchSerializer
    keyset: ClassVar[tuple[str, ...]] = ("-id",)
    filters: ClassVar[tuple[str, ...]] = ("rule", "outcome")
    lookup_value_converter = "int"

    def get_queryset(self) -> QuerySet[Match]:
        """Return the matches, filtered by rule and outcome."""
        matches = Match.objects.select_related("run")
        if self.action != "list":
            return matches
        wanted = {
            "rule": whole_filter(self.request, "rule"),
            "outcome": choice_filter(self.request, "outcome", Outcome.values),
        }
        return matches.filter(**{name: value for name, value in wanted.items() if value})

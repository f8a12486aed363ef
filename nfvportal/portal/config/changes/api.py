"""REST of the list of changes."""

from typing import Any, ClassVar

from django.db.models import Prefetch, QuerySet
from drf_spectacular.utils import OpenApiParameter, extend_schema, extend_schema_view
from rest_framework import serializers
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.routers import SimpleRouter

from nfvportal.portal.config.changes.forms import UNSEEN
from nfvportal.portal.config.changes.revert import Revert
from nfvportal.portal.config.changes.selectors import (
    STATES,
    change_list,
    pending_devices,
    record_list,
    state_of,
)
from nfvportal.portal.config.masks import masks_replaced
from nfvportal.portal.config.models import ChangeRecord, ChangeSet
from nfvportal.portal.jobs.api.serializers import JobSerializer
from nfvportal.portal.web.rest.strict import StrictSerializer, text_filter
from nfvportal.portal.web.rest.views import READ_BY_SITE, ReadViewSet, accepted


class ChangeRecordSerializer(serializers.Serializer[ChangeRecord]):
    """The change of one object. An update has only the fields that differ."""

    section = serializers.CharField()
    name = serializers.CharField(source="*")
    action = serializers.CharField(help_text="create, update, delete, revoke, deploy, rollback or undeploy.")
    before = serializers.DictField()
    after = serializers.DictField()

    def to_representation(self, instance: ChangeRecord) -> dict[str, Any]:
        """Show each secret as a word."""
        return masks_replaced(super().to_representation(instance))


class ChangeSetSerializer(serializers.Serializer[ChangeSet]):
    """What one request, file or staged rollout has changed."""

    id = serializers.IntegerField()
    at = serializers.DateTimeField()
    actor = serializers.CharField()
    via = serializers.CharField()
    reverts = serializers.IntegerField(source="reverts_id", allow_null=True)
    state = serializers.SerializerMethodField(help_text=f"On the devices: {', '.join(STATES)}.")
    records = ChangeRecordSerializer(many=True)

    def get_state(self, row: ChangeSet) -> str:
        """Return the worst state of its devices."""
        context: Any = self.context
        if "pending" not in context:
            rows: Any = self.parent.instance if self.parent else [row]
            context["pending"] = pending_devices(rows, context["request"].user)
        return state_of(row, context["pending"][row.pk])


class RevertSerializer(StrictSerializer):
    """A revert, or its preview."""

    dry_run = serializers.BooleanField(default=False)
    secrets = serializers.DictField(
        child=serializers.CharField(trim_whitespace=False),
        default=dict,
        help_text="By the IDs that a dry run lists.",
    )


class RevertResultSerializer(serializers.Serializer[Any]):
    """What a revert changes."""

    records = ChangeRecordSerializer(many=True)
    warnings = serializers.ListField(child=serializers.CharField())
    secrets = serializers.DictField(child=serializers.CharField(), help_text="Those that it needs, by ID.")


@extend_schema_view(
    list=extend_schema(parameters=[OpenApiParameter(name) for name in ("site", "actor", "section")])
)
class ChangeSetViewSet(ReadViewSet):
    """The changes of objects that the user may read, newest first."""

    serializer_class = ChangeSetSerializer
    queryset = ChangeSet.objects.none()
    by_site = (*READ_BY_SITE, "revert")
    keyset: ClassVar[tuple[str, ...]] = ("-id",)
    filters = ("site", "actor", "section")
    lookup_value_converter = "int"

    def filter_queryset(self, queryset: QuerySet[Any]) -> QuerySet[Any]:
        """Return the change sets, each with the records that match."""
        site, actor, section = (text_filter(self.request, name) for name in self.filters)
        records = record_list(self.request.user, site=site, section=section)
        rows = change_list(records, actor=actor)
        return rows if self.action == "revert" else rows.prefetch_related(Prefetch("records", records))

    @extend_schema(request=RevertSerializer, responses={200: RevertResultSerializer, 202: JobSerializer})
    @action(detail=True, methods=["post"])
    def revert(self, request: Request, pk: int) -> Response:
        """Apply the inverse with the user's own rights. A large one becomes a job."""
        plan, asked = Revert(self.get_object(), request.user), RevertSerializer(data=request.data)
        asked.is_valid(raise_exception=True)
        is_dry_run, secrets = asked.validated_data["dry_run"], asked.validated_data["secrets"]
        if is_dry_run:
            applied = plan.outline() if plan.is_large or plan.secrets else plan.apply({}, "")
        elif plan.is_large:
            job = plan.start()
            return accepted(job.pk, JobSerializer(job).data)
        else:
            applied = plan.apply(secrets, UNSEEN)
        result = {
            "records": applied.records,
            "warnings": [*plan.losses, *applied.warnings],
            "secrets": plan.secrets,
        }
        return Response(RevertResultSerializer(result).data)


router = SimpleRouter(use_regex_path=False)
router.register("changes", ChangeSetViewSet, basename="change-set")
urlpatterns = router.urls

"""REST of Suricata rule sets, their versions, and overrides of signatures."""

from collections.abc import Callable
from typing import Any

from django.conf import settings
from django.db.models import QuerySet
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.decorators import action
from rest_framework.parsers import MultiPartParser
from rest_framework.request import Request
from rest_framework.response import Response

from apps.chains.api.plan_views import JOB_ANSWER
from apps.chains.models import RuleSet, RuleSetVersion, SignatureOverride
from apps.chains.selectors.rule_sets import version_list
from apps.chains.services import rule_sets
from nfvportal.common.inputs.text import check_size
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.jobs.api.serializers import JobSerializer
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.web.rest.permissions import AdminOnly, ViewerReadsAdminWrites, ViewerReadsOperatorWrites
from nfvportal.portal.web.rest.problems import ConflictError
from nfvportal.portal.web.rest.strict import StrictModelSerializer, StrictSerializer
from nfvportal.portal.web.rest.views import EditViewSet, ReadViewSet, accepted


class RuleSetSerializer(StrictModelSerializer):
    """Suricata rules that the portal distributes. `current` is the version that chains run."""

    class Meta:
        model = RuleSet
        fields = ("id", *rule_sets.RULE_SET_FIELDS, "current", "candidate", "fetched_at", "error")


class RuleSetVersionSerializer(StrictModelSerializer):
    """The rules of one upload or download. `error` is why its last rollout failed."""

    rule_set: Any = serializers.SlugRelatedField(slug_field="name", read_only=True)

    class Meta:
        model = RuleSetVersion
        exclude = ("content",)


class RuleSetUploadSerializer(StrictSerializer):
    """A .rules file, plain or compressed, or a tar or ZIP archive of such files."""

    rule_set = serializers.SlugRelatedField(slug_field="name", queryset=RuleSet.objects.all())
    file = serializers.FileField()


class SignatureOverrideSerializer(StrictModelSerializer):
    """Another action for a Suricata signature."""

    class Meta:
        model = SignatureOverride
        fields = ("id", *rule_sets.OVERRIDE_FIELDS)
        validators = ()  # the service names the existing override


def _started(start: Callable[..., Job], request: Request, **arguments: Any) -> Response:
    try:
        job = start(user=request.user, **arguments)
    except StateConflictError as error:
        raise ConflictError(str(error)) from error
    return accepted(job.id, JobSerializer(job).data)


class RuleSetViewSet(EditViewSet):
    """Rule sets. Only administrators read them, because a URL may hold a subscription code."""

    serializer_class = RuleSetSerializer
    permission_classes = (AdminOnly,)

    @extend_schema(request=None, responses=JOB_ANSWER)
    @action(detail=True, methods=["post"])
    def fetch(self, request: Request, pk: str) -> Response:
        """Start a job that fetches the rules from the URL now, and rolls them out if they have changed."""
        return _started(rule_sets.rollout_start, request, row=self.get_object(), version=None)


class RuleSetVersionViewSet(ReadViewSet):
    """The stored versions of rule sets, newest first."""

    serializer_class = RuleSetVersionSerializer
    permission_classes = (ViewerReadsAdminWrites,)
    keyset = ("-id",)

    def get_queryset(self) -> QuerySet[RuleSetVersion]:
        """Return all versions."""
        return version_list().select_related("rule_set")

    def get_parsers(self) -> list[Any]:
        """Also read forms with a file."""
        return [*super().get_parsers(), MultiPartParser()]

    @extend_schema(request={"multipart/form-data": RuleSetUploadSerializer}, responses=JOB_ANSWER)
    def create(self, request: Request) -> Response:
        """Upload rules, and start a job that rolls them out."""
        check_size(int(request.META.get("CONTENT_LENGTH") or 0), "file", settings.MAX_RULE_SET_BYTES)
        form = RuleSetUploadSerializer(data=request.data)
        form.is_valid(raise_exception=True)
        row, file = form.validated_data["rule_set"], form.validated_data["file"]
        return _started(rule_sets.rule_set_upload, request, row=row, data=file.read(), source=file.name)

    @extend_schema(request=None, responses=JOB_ANSWER)
    @action(detail=True, methods=["post"])
    def rollout(self, request: Request, pk: str) -> Response:
        """Start a job that rolls this version out, for example to go back to it."""
        version = self.get_object()
        return _started(rule_sets.rollout_start, request, row=version.rule_set, version=version)


class SignatureOverrideViewSet(EditViewSet):
    """Overrides of Suricata signatures. A change reaches the servers at once."""

    serializer_class = SignatureOverrideSerializer
    permission_classes = (ViewerReadsOperatorWrites,)

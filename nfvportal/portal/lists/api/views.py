"""REST of block lists and their versions, and of groups."""

from typing import Any, cast

from django.conf import settings
from django.contrib.auth.models import User
from django.db.models import QuerySet
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.decorators import action
from rest_framework.parsers import MultiPartParser
from rest_framework.request import Request
from rest_framework.response import Response

from nfvportal.common.inputs.text import check_size
from nfvportal.portal.jobs.api.serializers import JobSerializer
from nfvportal.portal.lists import groups, services
from nfvportal.portal.lists.models import BlockList, ListVersion, RuleGroup
from nfvportal.portal.lists.selectors import version_list
from nfvportal.portal.web.rest.permissions import AdminOnly, ViewerReadsAdminWrites
from nfvportal.portal.web.rest.strict import StrictModelSerializer, StrictSerializer
from nfvportal.portal.web.rest.views import EditViewSet, ReadViewSet, accepted


class BlockListSerializer(StrictModelSerializer):
    """Names for web filters, or addresses for zone rules. `current` is the version that devices get."""

    countries = serializers.ListField(
        child=serializers.CharField(), required=False, help_text="Two-letter codes, such as DE."
    )

    class Meta:
        model = BlockList
        fields = ("id", *services.FIELDS, "current", "fetched_at", "error")


class ListVersionSerializer(StrictModelSerializer):
    """What was read from a list's source. `skipped` describes the first 100 lines that count for nothing."""

    list: Any = serializers.SlugRelatedField(source="block_list", slug_field="name", read_only=True)
    skipped = serializers.ListField(child=serializers.CharField(), read_only=True)

    class Meta:
        model = ListVersion
        exclude = ("block_list", "content", "settings")


class ListUploadSerializer(StrictSerializer):
    """A text file, plain or compressed."""

    list = serializers.SlugRelatedField(slug_field="name", queryset=BlockList.objects.all())
    file = serializers.FileField()


class RuleGroupSerializer(StrictModelSerializer):
    """Addresses or ports that rules refer to by one name."""

    class Meta:
        model = RuleGroup
        fields = ("id", *groups.FIELDS)


class RuleGroupViewSet(EditViewSet):
    """Groups of addresses and of ports."""

    serializer_class = RuleGroupSerializer
    permission_classes = (ViewerReadsAdminWrites,)


class BlockListViewSet(EditViewSet):
    """Block lists. Only administrators read them, because a URL may hold a subscription code."""

    serializer_class = BlockListSerializer
    permission_classes = (AdminOnly,)

    @extend_schema(request=None, responses={202: JobSerializer})
    @action(detail=True, methods=["post"])
    def fetch(self, request: Request, pk: str) -> Response:
        """Start a job that reads the list's source now."""
        job = services.update_start(row=self.get_object(), user=cast(User, request.user))
        return accepted(job.id, JobSerializer(job).data)


class ListVersionViewSet(ReadViewSet):
    """The stored versions of block lists, newest first."""

    serializer_class = ListVersionSerializer
    permission_classes = (ViewerReadsAdminWrites,)
    keyset = ("-id",)

    def get_queryset(self) -> QuerySet[ListVersion]:
        """Return all versions."""
        return version_list().select_related("block_list").defer("block_list__entries")

    def get_parsers(self) -> list[Any]:
        """Also read forms with a file."""
        return [*super().get_parsers(), MultiPartParser()]

    @extend_schema(request={"multipart/form-data": ListUploadSerializer}, responses={202: JobSerializer})
    def create(self, request: Request) -> Response:
        """Upload a file, and start a job that makes it the list's current version."""
        check_size(int(request.META.get("CONTENT_LENGTH") or 0), "file", settings.MAX_LIST_BYTES)
        form = ListUploadSerializer(data=request.data)
        form.is_valid(raise_exception=True)
        row, file = form.validated_data["list"], form.validated_data["file"]
        job = services.list_upload(
            row=row, content=file.read(), file_name=file.name, user=cast(User, request.user)
        )
        return accepted(job.id, JobSerializer(job).data)

    @extend_schema(request=None, responses=ListVersionSerializer)
    @action(detail=True, methods=["post"])
    def use(self, request: Request, pk: str) -> Response:
        """Make this version the current one, until the source has new content."""
        version = self.get_object()
        services.version_use(version=version, actor=request.user)
        return Response(ListVersionSerializer(version).data)

"""REST of notifications: recipients, maintenance windows and the delivery log."""

from typing import ClassVar

from django.db.models import QuerySet
from drf_spectacular.utils import extend_schema
from rest_framework import status
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response

from nfvportal.portal.notices import services
from nfvportal.portal.notices.api.serializers import (
    LogServerSerializer,
    NoticeSerializer,
    RecipientSerializer,
    SilenceSerializer,
)
from nfvportal.portal.notices.models import Notice
from nfvportal.portal.web.rest.permissions import AdminOnly
from nfvportal.portal.web.rest.views import READ_BY_SITE, EditViewSet, ReadViewSet


class RecipientViewSet(EditViewSet):
    """Recipients of alarm notifications."""

    serializer_class = RecipientSerializer
    lookup_value_converter = "int"
    permission_classes = (AdminOnly,)

    @extend_schema(request=None, responses={202: NoticeSerializer})
    @action(detail=True, methods=["post"])
    def test(self, request: Request, pk: int) -> Response:
        """Send a test notification. Poll the URL in `Location` for the result."""
        notice = services.recipient_test(recipient=self.get_object(), actor=request.user)
        return Response(
            NoticeSerializer(notice).data,
            status=status.HTTP_202_ACCEPTED,
            headers={"Location": f"/api/v1/notifications/messages/{notice.pk}/"},
        )


class SilenceViewSet(EditViewSet):
    """Maintenance windows. Notifications are suppressed between start and end."""

    by_site = (*READ_BY_SITE, "create", "update", "partial_update", "destroy")
    site_paths = ("site",)
    serializer_class = SilenceSerializer
    lookup_value_converter = "int"


class NoticeViewSet(ReadViewSet):
    """Notifications and their delivery state, newest first."""

    serializer_class = NoticeSerializer
    permission_classes = (AdminOnly,)
    keyset: ClassVar[tuple[str, ...]] = ("-id",)
    lookup_value_converter = "int"

    def get_queryset(self) -> QuerySet[Notice]:
        """Return all messages."""
        return Notice.objects.select_related("recipient")


class LogServerViewSet(EditViewSet):
    """The syslog server and the IPFIX collector."""

    serializer_class = LogServerSerializer
    lookup_value_converter = "int"
    permission_classes = (AdminOnly,)

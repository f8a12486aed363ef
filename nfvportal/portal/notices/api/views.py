"""REST of notifications: recipients, maintenance windows and the delivery log."""

from collections.abc import Mapping
from typing import Any, ClassVar

from django.contrib.auth.models import User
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
from nfvportal.portal.notices.log_servers import log_server_delete, log_server_save
from nfvportal.portal.notices.models import LogServer, Notice, Recipient, Silence
from nfvportal.portal.web.rest.permissions import AdminOnly
from nfvportal.portal.web.rest.views import READ_BY_SITE, EditViewSet, ReadViewSet


class NoticesEditViewSet(EditViewSet):
    """Deletes through the service."""

    lookup_value_converter = "int"

    @property
    def actor(self) -> User:
        """Who asks."""
        assert isinstance(self.request.user, User)
        return self.request.user

    def delete_entity(self, entity: Any) -> None:
        """Delete with an audit entry."""
        services.entity_delete(entity=entity, actor=self.actor)


class RecipientViewSet(NoticesEditViewSet):
    """Recipients of alarm notifications."""

    serializer_class = RecipientSerializer
    permission_classes = (AdminOnly,)

    def get_queryset(self) -> QuerySet[Recipient]:
        """Return all recipients."""
        return Recipient.objects.prefetch_related("sites")

    def save_fields(self, entity: Recipient, fields: Mapping[str, Any]) -> Recipient:
        """Save with an audit entry."""
        values = dict(fields)
        address, secret = values.pop("address", ""), values.pop("secret", "")
        sites = values.pop("sites", None)
        for name, value in values.items():
            setattr(entity, name, value)
        services.address_set(entity, address=address, secret=secret)
        services.recipient_save(recipient=entity, sites=sites, actor=self.actor)
        return self.get_queryset().get(pk=entity.pk)

    @extend_schema(request=None, responses={202: NoticeSerializer})
    @action(detail=True, methods=["post"])
    def test(self, request: Request, pk: int) -> Response:
        """Send a test notification. Poll the URL in `Location` for the result."""
        notice = services.recipient_test(recipient=self.get_object(), actor=self.actor)
        return Response(
            NoticeSerializer(notice).data,
            status=status.HTTP_202_ACCEPTED,
            headers={"Location": f"/api/v1/notifications/messages/{notice.pk}/"},
        )


class SilenceViewSet(NoticesEditViewSet):
    """Maintenance windows. Notifications are suppressed between start and end."""

    by_site = (*READ_BY_SITE, "create", "update", "partial_update", "destroy")
    site_paths = ("site",)
    serializer_class = SilenceSerializer

    def get_queryset(self) -> QuerySet[Silence]:
        """Return all silences."""
        return Silence.objects.select_related("site").order_by("id")

    def save_fields(self, entity: Silence, fields: Mapping[str, Any]) -> Silence:
        """Save with an audit entry."""
        for name, value in fields.items():
            setattr(entity, name, value)
        return services.silence_save(silence=entity, actor=self.actor)


class NoticeViewSet(ReadViewSet):
    """Notifications and their delivery state, newest first."""

    serializer_class = NoticeSerializer
    permission_classes = (AdminOnly,)
    keyset: ClassVar[tuple[str, ...]] = ("-id",)
    lookup_value_converter = "int"

    def get_queryset(self) -> QuerySet[Notice]:
        """Return all messages."""
        return Notice.objects.select_related("recipient")


class LogServerViewSet(NoticesEditViewSet):
    """The syslog server and the IPFIX collector."""

    serializer_class = LogServerSerializer
    permission_classes = (AdminOnly,)

    def get_queryset(self) -> QuerySet[LogServer]:
        """Return both."""
        return LogServer.objects.all()

    def save_fields(self, entity: LogServer, fields: Mapping[str, Any]) -> LogServer:
        """Save with an audit entry."""
        return log_server_save(row=entity, fields=fields, actor=self.actor)

    def delete_entity(self, entity: Any) -> None:
        """Delete with an audit entry."""
        log_server_delete(row=entity, actor=self.actor)

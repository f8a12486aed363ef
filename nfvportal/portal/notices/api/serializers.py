"""REST shapes of notifications."""

from drf_spectacular.utils import extend_schema_serializer
from rest_framework import serializers

from nfvportal.portal.inventory.models import Site
from nfvportal.portal.notices import log_servers
from nfvportal.portal.notices.models import LogServer, Notice, Recipient, Silence
from nfvportal.portal.web.rest.strict import StrictModelSerializer


class RecipientSerializer(StrictModelSerializer):
    """A recipient of notifications. `address` and `secret` are write-only."""

    address = serializers.CharField(
        write_only=True,
        required=False,
        max_length=1000,
        help_text="An Apprise URL such as mailtos://USER:PASSWORD@HOST?to=ADDRESS, or the URL of a webhook.",
    )
    secret = serializers.CharField(
        write_only=True,
        required=False,
        max_length=200,
        help_text="Webhook signing secret, at least 16 characters.",
    )
    sites = serializers.SlugRelatedField(
        many=True, slug_field="name", queryset=Site.objects.all(), required=False
    )

    class Meta:
        model = Recipient
        fields = (
            "id", "name", "address", "secret", "service", "address_shown", "severity", "kinds", "sites", "delay_s",
            "only_unacknowledged", "is_active",
        )  # fmt: skip
        read_only_fields = ("service", "address_shown")
        extra_kwargs = {"only_unacknowledged": {"source": "only_untaken"}}


class SilenceSerializer(StrictModelSerializer):
    """A maintenance window, during which notifications are suppressed."""

    site = serializers.SlugRelatedField(
        slug_field="name", queryset=Site.objects.all(), required=False, allow_null=True
    )

    class Meta:
        model = Silence
        fields = (
            "id",
            "reason",
            "site",
            "kinds",
            "starts_at",
            "ends_at",
            "created_by",
            "tag",
            "repeats",
            "time_zone",
        )
        read_only_fields = ("created_by",)


@extend_schema_serializer(component_name="Notification")
class NoticeSerializer(StrictModelSerializer):
    """A notification. It is pending while `retry_at` is set."""

    event = serializers.CharField(read_only=True, help_text="opened, updated, resolved or test.")
    recipient = serializers.SlugRelatedField[Recipient](slug_field="name", read_only=True)

    class Meta:
        model = Notice
        fields = (
            "id", "recipient", "incident", "event", "severity", "title", "text", "created_at", "sent_at",
            "retry_at", "failure_count", "error",
        )  # fmt: skip
        read_only_fields = fields


class LogServerSerializer(StrictModelSerializer):
    """A syslog server or an IPFIX collector, with the state of the portal's own deliveries."""

    class Meta:
        model = LogServer
        fields = ("id", *log_servers.FIELDS, "delivered_at", "error", "lost_count")

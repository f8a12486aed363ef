"""REST for uplinks and their state."""

from typing import Any

from django.db.models import QuerySet
from rest_framework import serializers

from apps.wan.routing.portal.api import GatewayRowViewSet
from apps.wan.uplinks.portal.models import PROVIDER_FIELDS, Uplink
from apps.wan.uplinks.portal.selectors import uplink_list, uplink_status
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.rest.strict import StrictModelSerializer, text_filter
from nfvportal.portal.web.rest.views import READ_BY_SITE, ReadViewSet


class GatewayUplinkSerializer(StrictModelSerializer):
    """A gateway's line to an Internet provider. The links of its tunnels follow its values."""

    gateway = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())
    interface = serializers.CharField(max_length=15, help_text="The gateway's port, e.g. wan1.")

    class Meta:
        model = Uplink
        fields = ("id", "gateway", "interface", *PROVIDER_FIELDS)
        validators = ()  # the service reports a duplicate by its field

    def to_representation(self, instance: Uplink) -> dict[str, Any]:
        """Name the port without its device."""
        return super().to_representation(instance) | {"interface": instance.interface.name}


class UplinkStatusSerializer(serializers.Serializer[Uplink]):
    """The state of an uplink. Its measurements are null while they are old, or a link of a site pair has them."""

    id = serializers.IntegerField()
    gateway = serializers.CharField()
    interface = serializers.CharField()
    state = serializers.CharField(help_text="up, unverified, unknown, down, not checked, pending or stale")
    message = serializers.CharField()
    is_active = serializers.BooleanField(help_text="Whether new connections use it.")
    impairment = serializers.CharField(
        help_text="lossy, slow or no IPv6, if break-out prefers other uplinks for that."
    )
    since_s = serializers.FloatField(allow_null=True)
    at_s = serializers.FloatField(allow_null=True, help_text="The time of the measurements.")
    rx_bps = serializers.FloatField(allow_null=True)
    tx_bps = serializers.FloatField(allow_null=True)
    rtt_ms = serializers.FloatField(allow_null=True)
    loss_ratio = serializers.FloatField(allow_null=True)
    measured_down_bps = serializers.IntegerField(
        allow_null=True, help_text="What the line delivers, if that is below its bandwidth."
    )
    measured_up_bps = serializers.IntegerField(allow_null=True)

    def to_representation(self, instance: Uplink) -> dict[str, Any]:
        """Return the same state as the pages."""
        status = uplink_status(instance)
        return {
            "id": instance.pk,
            "gateway": instance.gateway.name,
            "interface": instance.interface.name,
            **{
                name: getattr(status, name)
                for name in ("state", "message", "is_active", "impairment", "since_s")
            },
            **{
                name: status.latest.get(name) for name in ("at_s", "rx_bps", "tx_bps", "rtt_ms", "loss_ratio")
            },
            **{f"measured_{name}": status.latest.get(name) for name in ("down_bps", "up_bps")},
        }


class UplinkViewSet(GatewayRowViewSet):
    """The Internet uplinks of gateways."""

    serializer_class = GatewayUplinkSerializer


class UplinkStatusViewSet(ReadViewSet):
    """The health and the newest measurements of uplinks."""

    by_site = READ_BY_SITE
    site_paths = ("gateway__site",)
    serializer_class = UplinkStatusSerializer
    filters = ("gateway",)

    def get_queryset(self) -> QuerySet[Uplink]:
        """Return all uplinks, filtered in lists."""
        name = text_filter(self.request, "gateway") if self.action == "list" else ""
        return uplink_list().filter(gateway__name=name) if name else uplink_list()

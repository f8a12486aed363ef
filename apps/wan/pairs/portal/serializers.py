"""REST shapes of ``wan``; those of links and failovers are the live stream's."""

from typing import Any, cast

from rest_framework import serializers

from apps.wan.events import LINK_STATES
from apps.wan.formats.pair_spec import MAX_DRILL_S
from apps.wan.internet.portal.models import GATEWAY_SETTINGS, WanSettings
from apps.wan.internet.portal.selectors import provider_data
from apps.wan.pairs.portal.default_subnets import defaults_choose
from apps.wan.pairs.portal.models import Drill, FailoverEvent, MapEpoch, SitePair, VirtualSubnet, WanLink
from apps.wan.pairs.portal.selectors import active_faults, drill_data, failover_data, link_data, map_data
from apps.wan.pairs.portal.services import OWN_FIELDS, pair_fields
from apps.wan.standby.portal.models import Standby
from nfvportal.portal.inventory.models import Device, Link
from nfvportal.portal.web.rest.strict import StrictModelSerializer, StrictSerializer


class TunnelSerializer(serializers.Serializer[Any]):
    """A link's WireGuard tunnel; ``endpoint`` is the branch's address as seen by the headquarters."""

    is_up = serializers.BooleanField()
    endpoint = serializers.CharField()
    handshake_at_s = serializers.FloatField(allow_null=True)


class MeteringSerializer(serializers.Serializer[Any]):
    """Probing of an idle metered link. Volumes are GB per month; ``detection_s`` is the longest detection time."""

    monthly_gb = serializers.FloatField()
    probing_gb = serializers.FloatField()
    probe_interval_s = serializers.FloatField()
    detection_s = serializers.FloatField()


class DrainSerializer(serializers.Serializer[Any]):
    """Since when, by whom and why a link is drained."""

    since_s = serializers.FloatField()
    by = serializers.CharField()
    reason = serializers.CharField()


class InternetProviderSerializer(serializers.Serializer[Any]):
    """The health of a link's provider, if the link serves local break-out."""

    link = serializers.CharField()
    provider = serializers.CharField()
    state = serializers.CharField(help_text="up, unverified, unknown or down")
    is_active = serializers.BooleanField(help_text="Whether new connections use it.")
    impairment = serializers.CharField(
        help_text="lossy, slow or no IPv6, if break-out prefers other providers for that."
    )
    since_s = serializers.FloatField(allow_null=True)
    message = serializers.CharField()


class WanLinkSerializer(serializers.Serializer[WanLink]):
    """A WAN link: rates in bit/s, times in epoch seconds, ratios 0..1."""

    id = serializers.IntegerField()
    name = serializers.CharField()
    provider = serializers.CharField()
    capacity_bps = serializers.IntegerField()
    measured_down_bps = serializers.IntegerField(
        allow_null=True,
        help_text="What the link delivers to the branch, if that is measured and below its bandwidth.",
    )
    measured_up_bps = serializers.IntegerField(allow_null=True, help_text="The same from the branch.")
    delay_ms = serializers.FloatField(allow_null=True)
    state = serializers.ChoiceField(choices=LINK_STATES)
    direction = serializers.CharField()
    since_s = serializers.FloatField(allow_null=True)
    mtu_bytes = serializers.IntegerField(
        allow_null=True, help_text="Path MTU, if lower than the interface's."
    )
    tunnel = TunnelSerializer(allow_null=True)
    metering = MeteringSerializer(allow_null=True)
    drain = DrainSerializer(allow_null=True)
    internet = InternetProviderSerializer(allow_null=True)
    fault = serializers.CharField()
    at_s = serializers.FloatField(allow_null=True)
    interval_s = serializers.FloatField(allow_null=True, help_text="The time that the measurement covers.")
    goodput_bps = serializers.FloatField(allow_null=True)
    rx_bps = serializers.FloatField(allow_null=True)
    tx_bps = serializers.FloatField(allow_null=True)
    rtt_ms = serializers.FloatField(allow_null=True)
    jitter_ms = serializers.FloatField(allow_null=True)
    loss_ratio = serializers.FloatField(allow_null=True)

    def to_representation(self, instance: WanLink) -> dict[str, Any]:
        """Return the same data as the live stream."""
        context = cast("dict[str, Any]", self.context)  # one dictionary for all rows of an answer
        if "faults" not in context:
            context["faults"] = active_faults()
        return {
            "id": instance.pk,
            **link_data(instance, context["faults"]),
            "internet": provider_data(instance),
        }


class SubnetSerializer(StrictModelSerializer):
    """A virtual subnet of a site pair. ``home`` is its preferred link; null selects one automatically."""

    home = serializers.SlugRelatedField(
        source="home.link", slug_field="name", queryset=Link.objects.all(), required=False, allow_null=True
    )

    class Meta:
        model = VirtualSubnet
        fields = ("index", "prefix", "is_default", "home")


class VirtualSubnetSerializer(SubnetSerializer):
    """A virtual subnet. ``home`` is its preferred link."""

    pair = serializers.SlugRelatedField[SitePair](slug_field="name", read_only=True)
    home = serializers.SlugRelatedField(
        source="home.link", slug_field="name", allow_null=True, read_only=True
    )

    class Meta(SubnetSerializer.Meta):
        fields = ("id", "pair", *SubnetSerializer.Meta.fields)  # type: ignore[assignment]


class SitePairSerializer(StrictModelSerializer):
    """A site pair. ``gateway_a`` is at the branch, ``gateway_b`` at the headquarters; links are given by name.

    Its Internet access, its QoS classes and ``measures_rates`` are the WAN settings of ``gateway_a``.
    """

    gateway_a = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())
    gateway_b = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())
    links = serializers.SlugRelatedField(
        slug_field="name", many=True, queryset=Link.objects.select_related("a__device", "b__device")
    )
    virtual_subnets = SubnetSerializer(
        many=True,
        help_text="May be empty: those of the branch's LAN networks are automatic, and not listed.",
    )

    class Meta:
        model = SitePair
        shown_model = WanSettings
        fields = ("id", *OWN_FIELDS, *GATEWAY_SETTINGS, "links", "virtual_subnets")

    def validate_virtual_subnets(self, given: list[dict[str, Any]]) -> list[dict[str, Any]]:
        """Give a new pair its default subnets."""
        if self.instance is not None:
            return given
        subnets = [{"is_default": False, **subnet} for subnet in given]
        defaults_choose(subnets, given)
        return subnets

    def to_representation(self, instance: SitePair) -> dict[str, Any]:
        """Return what people edit."""
        return {"id": instance.pk, **pair_fields(instance)}


class MapSerializer(serializers.Serializer[MapEpoch]):
    """A subnet map: the link of each virtual subnet, by subnet index."""

    number = serializers.IntegerField()
    mapping = serializers.DictField(child=serializers.CharField())
    reason = serializers.CharField()
    actor = serializers.CharField()
    at_s = serializers.FloatField()

    def to_representation(self, instance: MapEpoch) -> dict[str, Any]:
        """Return the same data as the live stream."""
        return dict(map_data(instance))


class MapChangeSerializer(StrictSerializer):
    """New preferred links by subnet index. Omitted subnets keep theirs."""

    mapping = serializers.DictField(child=serializers.CharField(max_length=64), allow_empty=False)
    reason = serializers.CharField(max_length=200, required=False, default="")

    def validate_mapping(self, mapping: dict[str, str]) -> dict[int, str]:
        """Return the mapping with numbers for keys."""
        for key in mapping:
            if not key.isascii() or not key.isdigit() or len(key) > 3:
                raise serializers.ValidationError({key[:16]: ["must be the index of a virtual subnet"]})
        return {int(key): link for key, link in mapping.items()}


class FailoverSerializer(serializers.Serializer[FailoverEvent]):
    """A failover and its effect on traffic. Null means not measured."""

    id = serializers.IntegerField()
    link = serializers.CharField()
    direction = serializers.CharField()
    fault_at_s = serializers.FloatField(allow_null=True)
    last_heard_at_s = serializers.FloatField()
    detected_at_s = serializers.FloatField()
    acted_at_s = serializers.FloatField()
    detection_ms = serializers.FloatField()
    action_ms = serializers.FloatField()
    transport_ms = serializers.FloatField(allow_null=True)
    lost_ms = serializers.FloatField(allow_null=True)
    stall_ms = serializers.FloatField(allow_null=True)
    counted_by = serializers.CharField(
        help_text="Source of transport_ms, lost_ms and stall_ms: hosts, gateways, or empty."
    )
    is_test = serializers.BooleanField(help_text="Whether a failover test caused it.")
    moves = serializers.ListField(child=serializers.DictField())
    reported_by = serializers.ListField(child=serializers.CharField())
    restored_at_s = serializers.FloatField(allow_null=True)

    def to_representation(self, instance: FailoverEvent) -> dict[str, Any]:
        """Return the same data as the live stream."""
        return dict(failover_data(instance))


class StandbySerializer(StrictModelSerializer):
    """An HA pair. ``device`` is the standby; if it is null, ``gateway`` holds the shared addresses alone."""

    gateway = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())
    device = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all(), allow_null=True)
    active = serializers.CharField(source="at_work", read_only=True, help_text="The active gateway.")

    class Meta:
        model = Standby
        fields = ("id", "gateway", "device", "addresses", "active")


class NewFailoverTestSerializer(StrictSerializer):
    """A new failover test. Without ``starts_at`` it starts now."""

    link = serializers.CharField(max_length=64)
    duration_s = serializers.IntegerField(min_value=3, max_value=MAX_DRILL_S, default=30)
    starts_at = serializers.DateTimeField(default=None, allow_null=True)


class FailoverTestSerializer(serializers.Serializer[Drill]):
    """A failover test. Its result is listed among the failovers."""

    id = serializers.IntegerField()
    link = serializers.CharField()
    starts_at_s = serializers.FloatField()
    duration_s = serializers.IntegerField()
    state = serializers.CharField(help_text="planned, running, over or cancelled")
    message = serializers.CharField(help_text="Why the test was cancelled or stopped early.")
    actor = serializers.CharField()

    def to_representation(self, instance: Drill) -> dict[str, Any]:
        """Return the same data as the live stream."""
        return dict(drill_data(instance))

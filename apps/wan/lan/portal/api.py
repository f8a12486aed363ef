"""REST for the LAN of a site."""

from typing import Any

from django.shortcuts import get_object_or_404
from drf_spectacular.utils import OpenApiParameter, extend_schema, extend_schema_view
from rest_framework import serializers
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from apps.wan.history.portal.leases import site_lease
from apps.wan.lan.portal.ipv6 import PrefixState, subnet_states, uplink_states
from apps.wan.lan.portal.models import (
    DhcpReservation,
    LanNetwork,
    LanSettings,
    PortForward,
    PublicAddress,
    ZonePolicy,
)
from apps.wan.lan.portal.selectors import LanStatus, Status
from apps.wan.lan.portal.services import TABLES
from apps.wan.routing.portal.api import GatewayRowViewSet
from apps.wan.zones.portal.selectors import rule_hits
from nfvportal.portal.accounts.access import within_sites
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.rest.strict import StrictModelSerializer, check_filters, text_filter


class _GatewayRowSerializer(StrictModelSerializer):
    gateway = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())


class LanNetworkSerializer(_GatewayRowSerializer):
    """A LAN network, which the gateway creates on an interface or VLAN."""

    class Meta:
        model = LanNetwork
        fields = ("id", "gateway", *TABLES[LanNetwork].fields)
        validators = ()  # the service reports a duplicate by its field


class DhcpReservationSerializer(_GatewayRowSerializer):
    """The address and DNS name of a host."""

    class Meta:
        model = DhcpReservation
        fields = ("id", "gateway", *TABLES[DhcpReservation].fields)
        validators = ()


class PortForwardSerializer(_GatewayRowSerializer):
    """A port forward to a host at the gateway's site."""

    class Meta:
        model = PortForward
        fields = ("id", "gateway", *TABLES[PortForward].fields)
        validators = ()


class PublicAddressSerializer(_GatewayRowSerializer):
    """A further public address on an uplink, for port forwards, networks or 1:1 NAT."""

    class Meta:
        model = PublicAddress
        fields = ("id", "gateway", *TABLES[PublicAddress].fields)
        validators = ()


class LanSettingsSerializer(_GatewayRowSerializer):
    """The zone policy, DNS and usage records of a gateway's site."""

    zone_policy = serializers.SlugRelatedField(
        slug_field="name",
        queryset=ZonePolicy.objects.all(),
        required=False,
        allow_null=True,
        help_text="Null: only the networks' zones apply.",
    )

    class Meta:
        model = LanSettings
        fields = ("id", "gateway", *TABLES[LanSettings].fields)


class ZonePolicySerializer(StrictModelSerializer):
    """Ordered zone rules, for any number of sites."""

    class Meta:
        model = ZonePolicy
        fields = ("id", *TABLES[ZonePolicy].fields)


class LanNetworkViewSet(GatewayRowViewSet):
    """LAN networks, with their zone and DHCP settings."""

    serializer_class = LanNetworkSerializer


class DhcpReservationViewSet(GatewayRowViewSet):
    """DHCP reservations."""

    serializer_class = DhcpReservationSerializer


class PortForwardViewSet(GatewayRowViewSet):
    """Port forwards."""

    serializer_class = PortForwardSerializer


class PublicAddressViewSet(GatewayRowViewSet):
    """Further public addresses."""

    serializer_class = PublicAddressSerializer


class LanSettingsViewSet(GatewayRowViewSet):
    """Zone policy, DNS and usage records of gateways."""

    serializer_class = LanSettingsSerializer


@extend_schema_view(list=extend_schema(parameters=[OpenApiParameter("gateway", exclude=True)]))
class ZonePolicyViewSet(GatewayRowViewSet):
    """Zone policies."""

    serializer_class = ZonePolicySerializer
    by_site = ()
    site_paths = filters = ()


class LanRowStateSerializer(serializers.Serializer[Any]):
    """Whether a network or a port forward works."""

    name = serializers.CharField()
    state = serializers.CharField(help_text="up, degraded, down, unknown or idle")
    message = serializers.CharField()


class PrefixStateSerializer(LanRowStateSerializer):
    """The IPv6 prefix that an uplink or a network has from a provider."""

    prefix = serializers.CharField()


class LeaseSerializer(serializers.Serializer[Any]):
    """A DHCP lease."""

    mac = serializers.CharField()
    address = serializers.CharField()
    name = serializers.CharField()
    expires_at_s = serializers.IntegerField()


class TalkerSerializer(serializers.Serializer[Any]):
    """A host or a destination. Live rows have rates, and those of the last day volumes."""

    address = serializers.CharField()
    name = serializers.CharField()
    down_bps = serializers.IntegerField(required=False)
    up_bps = serializers.IntegerField(required=False)
    down_bytes = serializers.IntegerField(required=False)
    up_bytes = serializers.IntegerField(required=False)


class RuleHitsSerializer(serializers.Serializer[Any]):
    """The connections that a rule has allowed, or the packets that it has denied."""

    number = serializers.IntegerField(allow_null=True, help_text="Null for a denial of the zones' presets.")
    rule = serializers.CharField()
    hit_count = serializers.IntegerField()
    last_hit_at_s = serializers.IntegerField(allow_null=True)
    hidden_by = serializers.IntegerField(
        allow_null=True, help_text="The earlier rule that takes all its traffic."
    )


class LanStatusSerializer(serializers.Serializer[Any]):
    """What a site's gateway has reported."""

    is_online = serializers.BooleanField(help_text="If false, the rest may be stale.")
    networks = LanRowStateSerializer(many=True)
    port_forwards = LanRowStateSerializer(many=True)
    static_routes = LanRowStateSerializer(many=True)
    public_addresses = LanRowStateSerializer(many=True)
    delegations = PrefixStateSerializer(many=True)
    ipv6_subnets = PrefixStateSerializer(many=True)
    time_server = LanRowStateSerializer(allow_null=True)
    active_pair = serializers.CharField(
        allow_null=True,
        help_text="The site pair of the headquarters in use; empty if none is reachable. "
        "Null without a backup or a fallback.",
    )
    is_fallback = serializers.BooleanField(
        help_text="Whether Internet traffic breaks out for lack of a headquarters."
    )
    leases = LeaseSerializer(many=True)
    rule_hits = RuleHitsSerializer(many=True)
    live_hosts = TalkerSerializer(many=True, allow_null=True)
    live_destinations = TalkerSerializer(many=True, allow_null=True)
    day_hosts = TalkerSerializer(many=True)
    day_destinations = TalkerSerializer(many=True)


class LanStatusView(APIView):
    """The state of a site's LAN."""

    by_site = ("get",)

    @extend_schema(
        responses=LanStatusSerializer,
        parameters=[OpenApiParameter("gateway", required=True, description="name of a gateway")],
    )
    def get(self, request: Request) -> Response:
        """Return the state of networks, port forwards and headquarters, the DHCP leases, and the top talkers."""
        check_filters(request, ("gateway",), paged=False)
        devices = within_sites(Device.objects.filter(roles__contains=["wan.gateway"]), request.user, "site")
        status = LanStatus(get_object_or_404(devices, name=text_filter(request, "gateway")))
        site_lease(status.gateway.site, is_script=True)
        data = {
            "is_online": status.is_online,
            "networks": [_state(row.name, status.network(row)) for row in status.networks],
            "port_forwards": [
                _state(row.name, status.forward(row)) for row in status.gateway.port_forwards.all()
            ],
            "static_routes": [
                _state(row.prefix, status.route(row)) for row in status.gateway.static_routes.all()
            ],
            "public_addresses": [
                _state(row.address, status.public_address(row))
                for row in status.gateway.public_addresses.all()
            ],
            "delegations": list(map(_prefix_state, uplink_states(status))),
            "ipv6_subnets": list(map(_prefix_state, subnet_states(status))),
            "time_server": _state("time", status.time_server()) if status.settings.serves_time else None,
            "active_pair": status.report.headquarters.get("pair"),
            "is_fallback": status.report.headquarters.get("is_fallback", False),
            "leases": status.leases(),
            "rule_hits": rule_hits(status),
        }
        for kind in ("hosts", "destinations"):
            data |= {f"live_{kind}": status.live_usage(kind), f"day_{kind}": status.day_usage(kind)}
        return Response(LanStatusSerializer(data).data)


def _prefix_state(each: PrefixState) -> dict[str, str]:
    return _state(each.name, each.status) | {"prefix": each.prefix}


def _state(name: str, status: Status) -> dict[str, str]:
    return {"name": name, "state": status.state, "message": status.message}

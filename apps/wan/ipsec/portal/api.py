"""REST for IPsec peers."""

from typing import Any

from drf_spectacular.utils import extend_schema_field
from rest_framework import serializers

from apps.wan.formats.ipsec_spec import MAX_PEM
from apps.wan.ipsec.portal.models import SECRETS, IpsecPeer
from apps.wan.ipsec.portal.selectors import MESSAGES, STATES, tunnel_views
from apps.wan.ipsec.portal.services import FIELDS
from apps.wan.routing.portal.api import GatewayRowViewSet
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.rest.strict import StrictModelSerializer


class IpsecTunnelSerializer(serializers.Serializer[Any]):
    """The last reported state of a tunnel."""

    address = serializers.CharField(help_text="The peer's address.")
    state = serializers.CharField(help_text=f"One of {', '.join(STATES)}.")
    cause = serializers.CharField(help_text=f"Empty, or one of {', '.join(MESSAGES)}.")
    message = serializers.CharField(help_text="The cause, and what to do about it.")
    since_s = serializers.FloatField(allow_null=True, help_text="When it came up or went down.")
    uplink = serializers.CharField(help_text="The port that it uses.")
    algorithms = serializers.CharField(help_text="Of ESP.")
    learned = serializers.ListField(child=serializers.CharField(), help_text="The prefixes that BGP brings.")


def _secret(label: str, help_text: str) -> serializers.CharField:
    return serializers.CharField(
        label=label,
        write_only=True,
        required=False,
        allow_blank=True,
        max_length=MAX_PEM,
        help_text=help_text,
    )


class IpsecPeerSerializer(StrictModelSerializer):
    """An IPsec peer, with the last reported state of its tunnels."""

    gateway = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())
    key = _secret("Pre-shared key", "16 to 128 printable ASCII characters.")
    second_key = _secret("Second pre-shared key", "Of the second tunnel.")
    private_key = _secret("Private key", "Of the gateway's certificate, as PEM without a passphrase.")
    tunnels = serializers.SerializerMethodField()

    class Meta:
        model = IpsecPeer
        fields = ("id", "gateway", *FIELDS, *SECRETS, "tunnels")
        validators = ()  # the service reports a duplicate by its field

    @extend_schema_field(IpsecTunnelSerializer(many=True))
    def get_tunnels(self, peer: IpsecPeer) -> Any:
        """Return one or two."""
        return IpsecTunnelSerializer(tunnel_views(peer), many=True).data


class IpsecPeerViewSet(GatewayRowViewSet):
    """IPsec peers of gateways, with the state of their tunnels."""

    serializer_class = IpsecPeerSerializer

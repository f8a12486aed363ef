"""REST for the WAN settings of gateways."""

from rest_framework import serializers

from apps.wan.internet.portal.models import GATEWAY_SETTINGS, WanSettings
from apps.wan.routing.portal.api import GatewayRowViewSet
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.rest.strict import StrictModelSerializer


class WanSettingsSerializer(StrictModelSerializer):
    """The Internet access and QoS of a gateway. The site pairs of a branch show the same fields."""

    gateway = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())

    class Meta:
        model = WanSettings
        fields = ("id", "gateway", *GATEWAY_SETTINGS)


class WanSettingsViewSet(GatewayRowViewSet):
    """The Internet access and QoS of gateways."""

    serializer_class = WanSettingsSerializer

"""REST for the WAN settings of gateways."""

from collections.abc import Mapping
from typing import Any

from rest_framework import serializers

from apps.wan.internet.portal.models import GATEWAY_SETTINGS, WanSettings
from apps.wan.internet.portal.services import wan_settings_delete, wan_settings_save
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
    queryset = WanSettings.objects.select_related("gateway")

    def save_fields(self, entity: WanSettings, fields: Mapping[str, Any]) -> WanSettings:
        """Save with an audit entry."""
        return wan_settings_save(settings=entity, fields=fields, actor=self.request.user)

    def delete_entity(self, entity: WanSettings) -> None:
        """Delete with an audit entry."""
        wan_settings_delete(settings=entity, actor=self.request.user)

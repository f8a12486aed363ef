"""REST for dynamic DNS."""

from rest_framework import serializers

from apps.wan.dynamic_dns.portal.models import DynamicDns
from apps.wan.dynamic_dns.portal.services import FIELDS
from apps.wan.routing.portal.api import GatewayRowViewSet
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.rest.strict import StrictModelSerializer


class DynamicDnsSerializer(StrictModelSerializer):
    """A DNS name that follows a gateway's working line."""

    gateway = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())
    password = serializers.CharField(write_only=True, required=False, help_text="Or the TSIG key's secret.")

    class Meta:
        model = DynamicDns
        fields = ("id", "gateway", *FIELDS[:-1], "password", FIELDS[-1], "report")


class DynamicDnsViewSet(GatewayRowViewSet):
    """The dynamic DNS names of gateways, each with the result of its last update."""

    serializer_class = DynamicDnsSerializer

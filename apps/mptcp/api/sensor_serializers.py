"""REST shapes of what is looked at: sensors at interfaces, collectors of routers' samples."""

from typing import Any

from rest_framework import serializers

from apps.mptcp.selectors import DATAGRAM_RATE_MAX, IPFIX_PORT, SFLOW_PORT
from apps.mptcp.services.collectors import EXPORTERS_MAX, RATE_MAX
from nfvportal.portal.web.rest.fields import PortField
from nfvportal.portal.web.rest.strict import FiniteFloatField, StrictSerializer


class LookingSerializer(serializers.Serializer[Any]):
    """A sensor or collector with its latest counters."""

    device = serializers.CharField()
    device_id = serializers.IntegerField()
    site = serializers.CharField()
    status = serializers.CharField()
    error = serializers.CharField()
    statistics = serializers.JSONField(help_text="counters from the latest report of the device")
    reported_at_s = serializers.FloatField(allow_null=True)


class SensorSerializer(LookingSerializer):
    """A sensor. `interface` is null while sampling is disabled."""

    interfaces = serializers.ListField(child=serializers.CharField())
    interface = serializers.CharField(allow_null=True)
    sampling_ratio = serializers.FloatField(allow_null=True)


class SensorChangeSerializer(StrictSerializer):
    """The interface to sample, or null to disable sampling, and the sampling rate."""

    interface = serializers.CharField(max_length=15, allow_null=True)
    sampling_ratio = FiniteFloatField(required=False, default=0.01)


class CollectorSerializer(LookingSerializer):
    """An sFlow and IPFIX collector. It is disabled while `exporters` is empty."""

    exporters = serializers.ListField(child=serializers.CharField())
    sflow_port = serializers.IntegerField(allow_null=True)
    ipfix_port = serializers.IntegerField(allow_null=True)
    datagram_rate_max = serializers.IntegerField()
    is_applied = serializers.BooleanField()


class CollectorChangeSerializer(StrictSerializer):
    """The allowed exporters; an empty list disables the collector. A null port disables that protocol."""

    exporters = serializers.ListField(
        child=serializers.CharField(max_length=64),
        max_length=EXPORTERS_MAX,
        help_text="addresses or networks; the first match applies",
    )
    sflow_port = PortField(required=False, allow_null=True, default=SFLOW_PORT)
    ipfix_port = PortField(required=False, allow_null=True, default=IPFIX_PORT)
    datagram_rate_max = serializers.IntegerField(
        required=False,
        default=DATAGRAM_RATE_MAX,
        min_value=1,
        max_value=RATE_MAX,
        help_text="limit in datagrams per second and source address",
    )

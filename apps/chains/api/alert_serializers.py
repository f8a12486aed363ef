"""REST shape of a chain's NF alerts."""

from typing import Any

from rest_framework import serializers

from apps.chains.selectors.alerts import alert_data
from nfvportal.portal.events.models import Event


class NfAlertSerializer(serializers.Serializer[Event]):
    """A signature match, or the number of matches that the rate limit suppressed."""

    id = serializers.IntegerField(help_text="ID of the event")
    at_s = serializers.FloatField()
    chain = serializers.CharField()
    nf = serializers.CharField()
    device = serializers.CharField()
    signature = serializers.CharField()
    proto = serializers.CharField(help_text="name or number of the IP protocol")
    src = serializers.CharField(help_text="addresses and ports are those that the NF received")
    src_port = serializers.IntegerField(allow_null=True)
    dst = serializers.CharField()
    dst_port = serializers.IntegerField(allow_null=True)
    is_blocked = serializers.BooleanField(help_text="whether this NF dropped the packet")
    suppressed_count = serializers.IntegerField(help_text="if not 0, the row has no signature and no flow")
    severity = serializers.CharField(help_text="low, medium or high")
    rule_id = serializers.CharField(help_text="such as Suricata's sid; may be empty")
    subflows = serializers.ListField(
        child=serializers.DictField(), help_text="proto, src, src_port, dst and dst_port of each subflow"
    )

    def to_representation(self, instance: Event) -> dict[str, Any]:
        """Return the same data as the live stream."""
        return dict(alert_data(instance))

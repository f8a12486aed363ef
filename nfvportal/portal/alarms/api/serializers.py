"""REST shape of alarms."""

from typing import Any

from rest_framework import serializers

from nfvportal.portal.alarms.kinds import KINDS, SEVERITIES
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import alarm_data
from nfvportal.portal.web.rest.strict import BIGGEST_KEY, StrictSerializer

BULK_MAX = 1000


def _alarm_ids() -> serializers.ListField:
    return serializers.ListField(
        child=serializers.IntegerField(min_value=1, max_value=BIGGEST_KEY),
        min_length=1,
        max_length=BULK_MAX,
        help_text="Alarm IDs.",
    )


class AlarmStepSerializer(serializers.Serializer[Any]):
    """One step of an alarm's history."""

    at_s = serializers.FloatField()
    action = serializers.ChoiceField(choices=["opened", "closed", "acknowledged", "unacknowledged"])
    by = serializers.CharField(help_text="User name; empty for automatic steps.")


class AcknowledgementSerializer(StrictSerializer):
    """An acknowledgement."""

    previous_user = serializers.CharField(
        source="taken_from",
        default="",
        allow_blank=True,
        max_length=150,
        help_text="To take over an acknowledged alarm, the current `acknowledged_by`.",
    )


class AlarmIdsSerializer(StrictSerializer):
    """Alarms to change in one transaction."""

    alarms = _alarm_ids()


class BulkAcknowledgementSerializer(AcknowledgementSerializer):
    """Alarms to acknowledge in one transaction."""

    alarms = _alarm_ids()


class AlarmSerializer(serializers.Serializer[Alarm]):
    """An alarm. Times are epoch seconds."""

    id = serializers.IntegerField()
    version = serializers.IntegerField(help_text="Increases with every change.")
    kind = serializers.ChoiceField(choices=sorted(KINDS))
    title = serializers.CharField()
    severity = serializers.ChoiceField(choices=SEVERITIES)
    state = serializers.ChoiceField(choices=["open", "closed"])
    key = serializers.CharField()
    subject = serializers.CharField()
    message = serializers.CharField()
    data = serializers.JSONField()  # type: ignore[assignment]  # the stubs know Serializer.data only
    device_id = serializers.IntegerField(allow_null=True)
    site_id = serializers.IntegerField(allow_null=True)
    page = serializers.CharField(help_text="Path of the page with the details.")
    count = serializers.IntegerField(help_text="Occurrences since the last quiet hour.")
    is_active = serializers.BooleanField(help_text="Whether the condition holds now; closing is delayed.")
    began_at_s = serializers.FloatField(help_text="When the condition last began.")
    opened_at_s = serializers.FloatField()
    closed_at_s = serializers.FloatField(allow_null=True)
    acknowledged_by = serializers.CharField()
    acknowledged_at_s = serializers.FloatField(allow_null=True)
    history = AlarmStepSerializer(many=True)

    def to_representation(self, instance: Alarm) -> dict[str, Any]:
        """Return the same data as the live stream."""
        return dict(alarm_data(instance))

"""REST shapes of automation rules."""

import json
from typing import Any, Final

from rest_framework import serializers

from nfvportal.plugins.schema import Field
from nfvportal.plugins.typed_input import typed_fields
from nfvportal.portal.automation.conditions import OPERATORS
from nfvportal.portal.automation.dry_run import DEFAULT_HOURS, MAX_EVENTS, MAX_HOURS, MAX_LISTED
from nfvportal.portal.automation.models import Match, Outcome, Rule
from nfvportal.portal.automation.secrets import shown_arguments
from nfvportal.portal.automation.services import EDITABLE
from nfvportal.portal.interfaces.api.serializers import ActionRunSerializer
from nfvportal.portal.web.rest.fields import as_validation_error
from nfvportal.portal.web.rest.strict import StrictModelSerializer, StrictSerializer

MAX_ARGUMENTS_CHARS: Final = 65_536
_DURATIONS: Final = dict.fromkeys(("within_s", "cooldown_s", "undo_after_s"), Field("integer"))
_OPERATOR: Final = {"operator": Field("string", choices=list(OPERATORS))}


class AutomationConditionSerializer(StrictSerializer):
    """Compares a field of the event with a value."""

    field = serializers.CharField(max_length=64, help_text="A field of the event, such as details.domain.")
    operator = serializers.ChoiceField(choices=list(OPERATORS), required=False, help_text="Default: equals.")
    value = serializers.JSONField(error_messages={"null": "is required"})

    def to_internal_value(self, data: Any) -> Any:
        """Accept the operator in any case."""
        with as_validation_error():
            return super().to_internal_value(typed_fields(_OPERATOR, data))


class ArgumentsField(serializers.DictField):
    """The input of an action. Secrets go in and never come out."""

    def to_internal_value(self, data: Any) -> Any:
        """Limit the size, which every run would copy to the action log."""
        if len(json.dumps(data, ensure_ascii=False, default=str)) > MAX_ARGUMENTS_CHARS:
            raise serializers.ValidationError(f"must have at most {MAX_ARGUMENTS_CHARS:,} characters as JSON")
        return super().to_internal_value(data)

    def to_representation(self, value: Any) -> Any:
        """Return the arguments without their secrets."""
        return shown_arguments(super().to_representation(value))


class AutomationRuleSerializer(StrictModelSerializer):
    """When an event matches, run an action with the permissions of `owner`, who last edited or enabled the rule."""

    conditions = serializers.ListField(
        child=AutomationConditionSerializer(), required=False, max_length=20, help_text="All must hold."
    )
    group_by = serializers.ListField(
        child=serializers.CharField(max_length=64),
        required=False,
        max_length=20,
        help_text="Events with equal values in these fields form a group. Default: subject.",
    )
    arguments = ArgumentsField(
        required=False, help_text='The action\'s input. "{name}" is replaced with that field of the event.'
    )
    owner = serializers.CharField(read_only=True, allow_null=True)

    class Meta:
        model = Rule
        fields = ("id", *EDITABLE, "owner", "runs_as_portal")

    def to_internal_value(self, data: Any) -> Any:
        """Accept durations with a unit."""
        with as_validation_error():
            return super().to_internal_value(typed_fields(_DURATIONS, data))


class AutomationDraftSerializer(AutomationRuleSerializer):
    """A rule that need not be saved."""

    name = serializers.CharField(required=False, allow_blank=True, max_length=64)


class DryRunSerializer(StrictSerializer):
    """A rule, and how far to look back."""

    rule = AutomationDraftSerializer()
    hours = serializers.IntegerField(min_value=1, max_value=MAX_HOURS, default=DEFAULT_HOURS)


class DryRunMatchSerializer(serializers.Serializer[Any]):
    """What the rule would have done with one event."""

    event_id = serializers.IntegerField(source="match.event_id")
    event_message = serializers.CharField(source="match.event_message")
    received_at = serializers.DateTimeField(source="match.received_at")
    outcome = serializers.ChoiceField(source="match.outcome", choices=Outcome.choices)
    detail = serializers.CharField(source="match.detail")
    input = ArgumentsField(allow_null=True)


class DryRunResultSerializer(serializers.Serializer[Any]):
    """The result of a dry run. `succeeded` means that the action would have been called with valid input."""

    event_count = serializers.IntegerField()
    is_truncated = serializers.BooleanField(help_text=f"Only the newest {MAX_EVENTS:,} events were replayed.")
    outcomes = serializers.DictField(child=serializers.IntegerField())
    matches = DryRunMatchSerializer(many=True, help_text=f"At most {MAX_LISTED}, newest first.")


class AutomationMatchSerializer(serializers.ModelSerializer[Match]):
    """An event that met a rule's conditions, and what the rule did."""

    run = ActionRunSerializer(allow_null=True)

    class Meta:
        model = Match
        fields = (
            "id", "rule", "rule_name", "event_id", "event_message", "received_at", "group", "outcome", "detail", "run",
            "undo_at", "undo_event",
        )  # fmt: skip

"""REST shapes of the interfaces."""

from typing import Any

from rest_framework import serializers

from nfvportal.portal.events.api.serializers import EventSerializer
from nfvportal.portal.interfaces.models import ActionRun


class EventDeclarationSerializer(serializers.Serializer[Any]):
    """A type of event."""

    title = serializers.CharField()
    schema = serializers.DictField(help_text="JSON Schema of the event's `data`.")


class QueryDeclarationSerializer(serializers.Serializer[Any]):
    """A query."""

    title = serializers.CharField()
    description = serializers.CharField()
    input = serializers.DictField(help_text="JSON Schema.")
    output = serializers.DictField(help_text="JSON Schema.")
    role = serializers.CharField(help_text="The lowest role that may call it.")
    is_allowed = serializers.BooleanField(help_text="Whether you may call it with these credentials.")


class ActionDeclarationSerializer(QueryDeclarationSerializer):
    """An action."""

    can_undo = serializers.BooleanField()


class InterfacesSerializer(serializers.Serializer[Any]):
    """The declarations of the enabled apps, by name."""

    events = serializers.DictField(child=EventDeclarationSerializer())
    queries = serializers.DictField(child=QueryDeclarationSerializer())
    actions = serializers.DictField(child=ActionDeclarationSerializer())


class EventPageSerializer(serializers.Serializer[Any]):
    """The events after a cursor, oldest first."""

    events = EventSerializer(many=True)
    cursor = serializers.CharField(help_text="Send it with the next request.")
    has_more = serializers.BooleanField(help_text="Whether to request again without waiting.")


class ActionRunSerializer(serializers.ModelSerializer[ActionRun]):
    """An action that succeeded. An empty `actor` is the portal; `via` names the rule or app that called it."""

    input = serializers.DictField(source="public_input")

    class Meta:
        model = ActionRun
        fields = (
            "id", "action", "subject", "input", "output", "actor", "via", "created_at", "can_undo", "undone_at",
            "undone_by",
        )  # fmt: skip

"""Slices in REST and configuration files. The services validate the request as a whole."""

from typing import Any

from rest_framework import serializers

from apps.slices.formats.request import FIELDS
from apps.slices.models import Slice, State
from nfvportal.plugins.typed_input import typed_fields
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.web.rest.fields import as_validation_error
from nfvportal.portal.web.rest.strict import StrictModelSerializer, StrictSerializer


class SliceSerializer(StrictModelSerializer):
    """A slice's request, with its plan and state."""

    state = serializers.CharField(read_only=True, help_text=f"One of {', '.join(State.values)}.")
    serializer_related_field = serializers.SlugRelatedField

    class Meta:
        model = Slice
        fields = ("id", *FIELDS, "state", "state_since", "problem", "plan")
        read_only_fields = ("state_since", "problem", "plan")
        extra_kwargs = {
            **{
                name: {"help_text": field.description, "required": name == "name"}
                for name, field in FIELDS.items()
            },
            **{
                end: {
                    "help_text": FIELDS[end].description,
                    "slug_field": "name",
                    "queryset": Site.objects.all(),
                }
                for end in ("source", "destination")
            },
        }

    def to_internal_value(self, data: Any) -> Any:
        """Accept numbers with a unit."""
        with as_validation_error():
            return super().to_internal_value(typed_fields(FIELDS, data))


class SliceRejectionSerializer(StrictSerializer):
    """Why a request does not fit."""

    resource = serializers.CharField(help_text="What is scarce, such as bandwidth, latency or cpu.")
    reason = serializers.CharField()
    changes = serializers.DictField(help_text="The fields to change so that it fits.")
    nearest = serializers.DictField(allow_null=True, help_text="The request with those changes.")


class SliceDecisionSerializer(StrictSerializer):
    """The result of a dry run."""

    is_admitted = serializers.BooleanField()
    request = serializers.DictField(help_text="The request with its template and defaults filled in.")
    plan = serializers.DictField(allow_null=True)
    rejection = SliceRejectionSerializer(allow_null=True)

"""Renamed fields: both names are read, written and described."""

import pytest
from django.urls import path
from drf_spectacular.generators import SchemaGenerator
from drf_spectacular.validation import validate_schema
from rest_framework import generics, serializers

from nfvportal.portal.web.rest.renamed import renamed_fields
from nfvportal.portal.web.rest.strict import StrictSerializer


@renamed_fields(says="summary", mood="level")
class StepSerializer(StrictSerializer):
    says = serializers.CharField()
    level = serializers.ChoiceField(choices=["low", "high"], required=False)


@renamed_fields()
class PlanSerializer(serializers.Serializer):
    steps = StepSerializer(many=True)

    def to_representation(self, instance):
        return instance


def test_responses_carry_both_names_at_any_depth_and_leave_their_source_alone():
    plan = {"steps": [{"says": "a", "level": "low"}, {"summary": "b"}]}
    assert PlanSerializer(plan).data["steps"] == [
        {"says": "a", "summary": "a", "level": "low", "mood": "low"},
        {"says": "b", "summary": "b"},
    ]
    assert plan["steps"][1] == {"summary": "b"}


@pytest.mark.parametrize(
    ("stored", "body"),
    [
        (None, {"says": "new"}),
        (None, {"summary": "new"}),
        (None, {"says": "new", "summary": "new"}),
        ({"says": "old"}, {"says": "new", "summary": "old"}),
        ({"says": "old"}, {"says": "old", "summary": "new"}),
    ],
)
def test_requests_may_use_either_name(stored, body):
    serializer = StepSerializer(stored, data=body)
    assert serializer.is_valid(), serializer.errors
    assert serializer.validated_data == {"says": "new"}


def test_contradicting_names_are_rejected():
    serializer = StepSerializer(data={"says": "a", "summary": "b"})
    assert not serializer.is_valid()
    assert serializer.errors == {"says": ["is the deprecated name of summary; send only summary"]}


def test_openapi_marks_the_old_name_and_requires_neither_in_a_request():
    view = generics.CreateAPIView.as_view(serializer_class=StepSerializer)
    document = SchemaGenerator(patterns=[path("steps/", view)]).get_schema(public=True)
    validate_schema(document)
    response, request = (document["components"]["schemas"][name] for name in ("Step", "StepRequest"))
    for schema in (response, request):
        deprecated = {name: field.get("deprecated", False) for name, field in schema["properties"].items()}
        assert deprecated == {"says": True, "summary": False, "mood": True, "level": False}
    assert response["required"] == ["says", "summary"]
    assert "required" not in request

"""Limits that the shared serializer and validators apply."""

import pytest
from django.core.exceptions import ValidationError
from rest_framework import serializers

from nfvportal.portal.inventory.validators import validate_interface_name
from nfvportal.portal.web.rest.strict import StrictSerializer
from tests.support.people import session_client


class Unread(serializers.Field):
    def to_internal_value(self, data):
        raise AssertionError("an item was validated")


class Lists(StrictSerializer):
    limited = serializers.ListField(child=Unread(), max_length=3, required=False)
    unlimited = serializers.ListField(child=Unread(), required=False)


@pytest.mark.parametrize(
    ("name", "items", "limit"),
    [("limited", [{}] * 4, "3"), ("limited", ["a"] * 10_001, "3"), ("unlimited", [1] * 10_001, "10000")],
)
def test_a_list_is_counted_before_its_items_are_validated(name, items, limit):
    serializer = Lists(data={name: items})
    assert not serializer.is_valid()
    assert serializer.errors == {name: [f"must have at most {limit} items"]}


@pytest.mark.django_db
@pytest.mark.parametrize("path", ["wan/branches/", "wan/branches/import/"])
def test_a_list_as_the_body_is_counted_and_reports_100_errors(path):
    client = session_client("admin")

    def errors(count):
        response = client.post(f"/api/v1/{path}", [{}] * count, content_type="application/json")
        assert response.status_code == 400
        return response.json()["errors"]

    assert errors(10_001) == [{"field": "body", "limit": "must have at most 10000 items"}]
    assert len(errors(10_000)) == 100


def test_validation_ends_after_100_invalid_items():
    rows = Lists(data=[{"unknown": 1}] * 100 + [{"limited": [1]}], many=True)
    assert not rows.is_valid()
    assert len([error for error in rows.errors if error != {}]) == 100


def test_an_interface_name_is_not_a_path():
    for name in ("eth0", "Gi0/1", "ge-0/0/0.10", "lan0.20"):
        validate_interface_name(name)
    for name in ("../x", "..", "/etc", "a/../b", "./a"):
        with pytest.raises(ValidationError, match="not a path"):
            validate_interface_name(name)

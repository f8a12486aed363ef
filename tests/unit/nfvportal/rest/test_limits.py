"""Limits that the shared serializer and validators apply."""

import pytest
from django.core.exceptions import ValidationError
from rest_framework import serializers

from nfvportal.portal.inventory.validators import validate_interface_name
from nfvportal.portal.web.rest.strict import StrictSerializer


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


def test_an_interface_name_is_not_a_path():
    for name in ("eth0", "Gi0/1", "ge-0/0/0.10", "lan0.20"):
        validate_interface_name(name)
    for name in ("../x", "..", "/etc", "a/../b", "./a"):
        with pytest.raises(ValidationError, match="not a path"):
            validate_interface_name(name)

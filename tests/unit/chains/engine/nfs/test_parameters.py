"""The documented parameters are the ones that the implementations accept."""

import pytest

from apps.chains.engine.nfs.parameters import SCHEMAS
from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.formats.definition import settings_check
from apps.chains.formats.form_schema import typed_schema
from nfvportal.common.errors import InvalidInputError

REQUIRED = {
    "load_balancer": {"vip": "192.0.2.1", "backends": [{"address": "192.0.2.2"}]},
    "nat": {"inside": "10.0.0.0/8", "public": "192.0.2.1"},
    "vpn": {"key": "only a key of a test"},
    "rate_limiter": {"rate_bps": 1000},
    "nftables": {"ruleset": "table bridge a {}"},
}


def accepted_keys(implementation: str, params: dict) -> set[str]:
    with pytest.raises(InvalidInputError, match="bogus") as caught:
        settings_check("nf", implementation, REQUIRED.get(implementation, {}) | params)
    return set(caught.value.limit.rpartition(": ")[2].split(", "))


def test_every_type_that_runs_has_a_schema() -> None:
    for one in shipped_types().values():
        assert not one.implementation or typed_schema(one.implementation, one.parameters)["properties"]


@pytest.mark.parametrize("implementation", SCHEMAS)
def test_every_parameter_is_documented(implementation: str) -> None:
    properties = SCHEMAS[implementation]["properties"]
    for_the_portal, from_the_portal = {"networks", "filters_dns", "allows_public_suffixes"}, {"resolvers"}
    assert set(properties) - for_the_portal == accepted_keys(implementation, {"bogus": 1}) - from_the_portal
    for key, one in properties.items():
        if columns := one.get("items", {}).get("properties"):
            assert set(columns) == accepted_keys(implementation, {key: [{"bogus": 1}]})


@pytest.mark.parametrize("implementation", SCHEMAS)
def test_requirements_defaults_examples_and_limits_are_those_of_the_implementation(
    implementation: str,
) -> None:
    schema, needed = SCHEMAS[implementation], REQUIRED.get(implementation, {})
    assert set(schema["required"]) == set(needed)
    for key, one in schema["properties"].items():
        stated = [one["default"]] if "default" in one else []
        for value in (*stated, *one.get("examples", ()), *one.get("enum", ())):
            settings_check("nf", implementation, needed | {key: value})
        refused = [one["minimum"] - 1, one["maximum"] + 1] if "minimum" in one else []
        for value in refused:
            with pytest.raises(InvalidInputError, match=key):
                settings_check("nf", implementation, needed | {key: value})

"""Checks and evaluates the conditions of a rule."""

import ipaddress
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from nfvportal.lib.checks import choice_of
from nfvportal.lib.errors import InvalidInputError
from nfvportal.plugins.schema import Field, Fields, checked_value

Condition = Mapping[str, Any]
# Each compares the event's value with the rule's.
OPERATORS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    "equals": lambda actual, wanted: actual == wanted,
    "not_equals": lambda actual, wanted: actual != wanted,
    "one_of": lambda actual, wanted: actual in wanted,
    "contains": lambda actual, wanted: wanted in actual,
    "at_least": lambda actual, wanted: actual >= wanted,
    "at_most": lambda actual, wanted: actual <= wanted,
    "in_network": lambda actual, wanted: ipaddress.ip_address(actual) in ipaddress.ip_network(wanted),
}


def operators_for(field: Field) -> list[str]:
    """Return the operators that apply to a field."""
    if field.type == "object":
        return []
    if field.is_list:
        return ["contains"]
    if field.type == "boolean":
        return ["equals"]
    special = {"string": [] if field.choices else ["contains"], "address": ["in_network"]}
    return ["equals", "not_equals", "one_of", *special.get(field.type, ["at_least", "at_most"])]


def checked_condition(condition: Condition, fields: Fields, path: str) -> dict[str, Any]:
    """Return a condition in its stored form. Raises ``InvalidInputError`` if it does not fit the event's fields."""
    comparable = [name for name, field in fields.items() if operators_for(field)]
    name = choice_of(f"{path}.field", condition.get("field"), comparable)
    operator = choice_of(f"{path}.operator", condition.get("operator", "equals"), operators_for(fields[name]))
    if operator == "in_network":
        value = _network(f"{path}.value", condition.get("value"))
    else:
        spec = replace(fields[name], is_list=operator == "one_of", is_optional=False, default=None)
        value = checked_value(spec, condition.get("value"), f"{path}.value")
    return {"field": name, "operator": operator, "value": value}


def _network(path: str, value: object) -> str:
    try:
        return str(ipaddress.ip_network(str(value).partition("%")[0], strict=False))
    except ValueError:
        raise InvalidInputError(path, "must be a network such as 10.0.0.0/8") from None


def are_met(conditions: Sequence[Condition], values: Mapping[str, Any]) -> bool:
    """Whether all conditions hold. A field that the event lacks, as from an older agent, meets none."""
    try:
        return all(
            (actual := values.get(each["field"])) is not None
            and OPERATORS[each["operator"]](actual, each["value"])
            for each in conditions
        )
    except (TypeError, ValueError):  # a device reported a value of another type
        return False

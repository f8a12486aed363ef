"""Checks and evaluates the conditions of a rule."""

import ipaddress
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from nfvportal.common.checks import list_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.documents import flag_or_text
from nfvportal.common.inputs.nested import lookup, value_text
from nfvportal.common.inputs.values import parse_choice
from nfvportal.plugins.schema import Field, Fields, checked_value
from nfvportal.plugins.typed_input import typed_value
from nfvportal.portal.automation.event_paths import UNTYPED, checked_field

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
    if field is UNTYPED:
        return list(OPERATORS)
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
    name = str(condition.get("field"))
    field = checked_field(fields, name, f"{path}.field")
    if not (operators := operators_for(field)):
        inner = f"{name}{'.0' if field.is_list else ''}.{next(iter(field.fields), 'NAME')}"
        raise InvalidInputError(f"{path}.field", f"must be a value inside {name}, such as {inner}")
    operator = parse_choice(f"{path}.operator", condition.get("operator", "equals"), operators)
    value, at = condition.get("value"), f"{path}.value"
    if operator == "in_network":
        value = _network(at, value)
    elif operator == "one_of":
        items = list_of(at, value, 0, field.max_items)
        value = [_value(field, name, item, f"{at}[{index}]") for index, item in enumerate(items)]
    else:
        is_number = field is UNTYPED and operator in ("at_least", "at_most")
        value = _value(Field("number") if is_number else field, name, value, at)
    return {"field": name, "operator": operator, "value": value}


def _value(field: Field, name: str, value: object, path: str) -> Any:
    """Return one value to compare the field ``name`` with."""
    spec = replace(field, is_list=False, is_optional=False, default=None)
    if field is UNTYPED and isinstance(value, int | float):
        checked_value(Field("boolean" if isinstance(value, bool) else "number"), value, path)
        return value
    if field.type == "string" and type(value) is int:  # such as a rule's ID without quotes
        value = str(value)
    try:
        value = typed_value(spec, value, name)
    except InvalidInputError as error:
        raise InvalidInputError(path, error.limit) from None
    return checked_value(spec, value, path)


def _network(path: str, value: object) -> str:
    try:
        return str(ipaddress.ip_network(str(value).partition("%")[0], strict=False))
    except ValueError:
        raise InvalidInputError(path, "must be a network such as 10.0.0.0/8") from None


def are_met(conditions: Sequence[Condition], values: Mapping[str, Any]) -> bool:
    """Whether all conditions hold. A field that the event lacks, as from an older agent, meets none."""
    try:
        return all(_is_met(each, lookup(values, each["field"])) for each in conditions)
    except (TypeError, ValueError):  # a device reported a value of another type
        return False


def _is_met(condition: Condition, actual: Any) -> bool:
    operator, wanted = condition["operator"], condition["value"]
    if actual is None:
        return False
    if "." not in condition["field"]:
        return OPERATORS[operator](actual, wanted)
    # No declaration gives the type of a nested value, and the rule form sends 53 and yes as text.
    match operator:
        case "equals" | "not_equals":
            return _is_same(actual, wanted) is (operator == "equals")
        case "one_of":
            return any(_is_same(actual, each) for each in wanted)
        case "contains" if isinstance(actual, str):
            return value_text(wanted) in actual
        case "contains":
            return any(_is_same(each, wanted) for each in actual)
        case "in_network":
            return OPERATORS[operator](str(actual), wanted)
    return OPERATORS[operator](_untyped(actual), wanted)


def _is_same(first: object, second: object) -> bool:
    """Two texts must be identical. Otherwise, text counts as the number or boolean that it spells."""
    if isinstance(first, str) and isinstance(second, str):
        return first == second
    return bool(_untyped(first) == _untyped(second))


def _untyped(value: object) -> Any:
    return flag_or_text(value) if isinstance(value, str) else value

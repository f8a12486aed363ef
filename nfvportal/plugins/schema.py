"""The shape of an event's data, and of the input and output of queries and actions."""

import copy
import ipaddress
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Any, Final, Literal, get_args

from nfvportal.common import checks
from nfvportal.common.errors import InvalidInputError

FieldType = Literal["string", "integer", "number", "boolean", "address", "object"]
_MAX_INTEGER: Final = 2**63 - 1
# Half of a document's limit, so that a stored object can be exported and applied again.
_MAX_DEPTH: Final = 16


@dataclass(frozen=True, slots=True)
class Field:
    """One named value of a JSON object. It is required unless it has a ``default`` or ``is_optional``.

    Args:
        type: a JSON type, or ``address`` for an IPv4 or IPv6 address.
        is_optional: whether it may be missing or null. A function then receives ``None``.
        is_list: whether the value is a list of up to ``max_items`` such values.
        choices: the allowed strings.
        fields: the fields of an object; without them, any object is accepted.
        suggestions: ``() -> names`` that the rule editor offers.
    """

    type: FieldType
    description: str = ""
    _: KW_ONLY
    default: Any = None
    is_optional: bool = False
    is_list: bool = False
    choices: Sequence[str] = ()
    minimum: float | None = None
    maximum: float | None = None
    max_length: int = 1000
    max_items: int = 10_000
    fields: Mapping[str, "Field"] = field(default_factory=dict)
    suggestions: str = ""

    def __post_init__(self) -> None:
        checks.choice_of("type", self.type, get_args(FieldType))

    @property
    def is_required(self) -> bool:
        """Whether a value must be given."""
        return self.default is None and not self.is_optional

    @property
    def type_name(self) -> str:
        """Return the type as documentation and errors name it."""
        return f"list of {self.type}" if self.is_list else self.type


Fields = Mapping[str, Field]

FLOW: Final[Fields] = {
    "proto": Field("integer", "IP protocol number.", default=6, minimum=0, maximum=255),
    "src": Field("address", "Source address."),
    "src_port": Field("integer", "Source port.", minimum=0, maximum=65535),
    "dst": Field("address", "Destination address."),
    "dst_port": Field("integer", "Destination port.", minimum=0, maximum=65535),
}


def checked_fields(fields: Fields, values: object, path: str = "") -> dict[str, Any]:
    """Return an object with every declared field, with defaults filled in.

    Raises:
        InvalidInputError: a field is unknown, missing or outside its limits.
    """
    given = checks.fields_of(path, values, optional=fields)
    prefix = f"{path}." if path else ""
    return {name: checked_value(spec, given.get(name), prefix + name) for name, spec in fields.items()}


def checked_value(spec: Field, value: object, path: str) -> Any:
    """Return the value of one field, or its default for ``None``. Raises like ``checked_fields``."""
    if value is None:
        if spec.is_required:
            raise InvalidInputError(path, "is required")
        return copy.deepcopy(spec.default)
    if not spec.is_list:
        return _checked_item(spec, value, path)
    items = checks.list_of(path, value, 0, spec.max_items)
    return [_checked_item(spec, item, f"{path}[{index}]") for index, item in enumerate(items)]


def _checked_item(spec: Field, value: object, path: str) -> Any:
    low = -_MAX_INTEGER if spec.minimum is None else spec.minimum
    high = _MAX_INTEGER if spec.maximum is None else spec.maximum
    match spec.type:
        case "string" if spec.choices:
            return checks.choice_of(path, value, spec.choices)
        case "string":
            return checks.text_of(path, value, spec.max_length)
        case "integer":
            return checks.whole_of(path, value, int(low), int(high))
        case "number":
            return checks.number_of(path, value, low, high)
        case "boolean":
            return checks.flag_of(path, value)
        case "address":
            return _address(path, value)
    if spec.fields:
        return checked_fields(spec.fields, value, path)
    return checks.nested_at_most(path, dict(checks.object_of(path, value)), _MAX_DEPTH)


def _address(path: str, value: object) -> str:
    try:
        # A zone (``fe80::1%eth0``) is free text, and means nothing on another machine.
        return str(ipaddress.ip_address(value if isinstance(value, str) and "%" not in value else ""))
    except ValueError:
        raise InvalidInputError(path, "must be an IPv4 or IPv6 address") from None


def json_schema(fields: Fields, *, is_input: bool = False) -> dict[str, Any]:
    """Return the JSON Schema (2020-12) of an object. Only inputs are closed: outputs and events may gain fields."""
    schema: dict[str, Any] = {
        "type": "object",
        "properties": {name: _property(spec, is_input) for name, spec in fields.items()},
    }
    if required := [name for name, spec in fields.items() if spec.is_required]:
        schema["required"] = required
    if is_input:
        schema["additionalProperties"] = False
    return schema


def _property(spec: Field, is_input: bool) -> dict[str, Any]:
    schema: dict[str, Any] = {"type": spec.type, "minimum": spec.minimum, "maximum": spec.maximum}
    if spec.fields:
        schema = json_schema(spec.fields, is_input=is_input)
    elif spec.type == "address":
        schema = {"type": "string", "format": "ip"}
    elif spec.choices:
        schema["enum"] = [*spec.choices, None] if spec.is_optional and not spec.is_list else [*spec.choices]
    elif spec.type == "string" and is_input:
        schema["maxLength"] = spec.max_length
    if spec.is_list:
        schema = {
            "type": "array",
            "items": _defined(schema),
            "maxItems": spec.max_items if is_input else None,
        }
    if spec.is_optional:
        schema["type"] = [schema["type"], "null"]
    return _defined({**schema, "description": spec.description or None, "default": spec.default})


def _defined(schema: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in schema.items() if value is not None}

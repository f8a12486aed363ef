"""Renamed fields of the API: the standard name and the deprecated one are both read and written."""

from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from rest_framework import serializers

S = TypeVar("S", bound="serializers.Serializer[Any]")


def renamed_fields(**new_names: str) -> Callable[[type[S]], type[S]]:
    """Decorate a serializer with ``deprecated="standard"`` pairs; it declares either name of a pair, not both.

    Responses carry both names, in nested serializers too. Requests may use either; ``validated_data`` has the declared
    one. A serializer that builds its nested data itself needs the decorator even if it renames no field of its own.
    """

    def decorate(serializer: type[S]) -> type[S]:
        target: Any = serializer
        represent, parse = target.to_representation, target.to_internal_value
        target.new_names = {**_new_names(serializer), **new_names}
        target.to_representation = lambda self, instance: with_both_names(self, represent(self, instance))
        target.to_internal_value = lambda self, data: parse(self, _with_declared_names(self, data))
        return serializer

    return decorate


def with_both_names(field: Any, data: Any) -> Any:
    """Return a copy of plain ``data``, shaped like the serializer or field, with both names of each renamed field."""
    if isinstance(field, serializers.ListSerializer | serializers.ListField) and isinstance(
        data, list | tuple
    ):
        return [with_both_names(field.child, item) for item in data]
    if not isinstance(data, Mapping):
        return data
    if isinstance(field, serializers.DictField):
        return {name: with_both_names(field.child, item) for name, item in data.items()}
    if not isinstance(field, serializers.Serializer):
        return data
    result = {name: with_both_names(field.fields.get(name), value) for name, value in data.items()}
    for pair in _new_names(field).items():
        present = [name for name in _declared_first(field, pair) if name in result]
        if present:
            result.update(dict.fromkeys(pair, result[present[0]]))
    return result


def describe_renamed_fields(result: dict[str, Any], generator: Any, **kwargs: Any) -> dict[str, Any]:
    """Add the undeclared names to the OpenAPI document; runs after enums are named, so that a pair shares its enum."""
    for component in generator.registry._components.values():
        schema = result["components"].get(component.type, {}).get(component.name, {})
        properties, required = schema.get("properties", {}), schema.get("required", [])
        for old, new in _new_names(component.object).items():
            declared, other = (old, new) if old in properties else (new, old)
            if declared not in properties:
                continue
            shape = properties[new] = properties[declared]
            shape = {"allOf": [shape]} if "$ref" in shape else shape
            properties[old] = {**shape, "deprecated": True, "description": f"Use `{new}`."}
            if declared in required and component.name.endswith("Request"):
                required.remove(declared)  # either name will do
            elif declared in required:
                required.append(other)
        if "required" in schema and not required:
            del schema["required"]
    return result


def _new_names(serializer: object) -> dict[str, str]:
    return getattr(serializer, "new_names", {})


def _declared_first(serializer: serializers.Serializer[Any], pair: tuple[str, str]) -> tuple[str, str]:
    return pair if pair[0] in serializer.fields else (pair[1], pair[0])


def _with_declared_names(serializer: serializers.Serializer[Any], data: Any) -> Any:
    """Return a request body with declared names only.

    A client that reads an object, edits one name of a pair and sends everything back means the value that it changed.
    """
    for old, new in _new_names(serializer).items():
        declared, other = _declared_first(serializer, (old, new))
        if not isinstance(data, Mapping) or other not in data:
            continue
        values = [data[name] for name in (old, new) if name in data]
        if values[0] != values[-1] and serializer.instance is not None:
            stored = serializer.to_representation(serializer.instance).get(declared)
            values = [value for value in values if value != stored]
        if values[0] != values[-1]:
            raise serializers.ValidationError({old: [f"is the deprecated name of {new}; send only {new}"]})
        data = {**{name: data[name] for name in data if name != other}, declared: values[0]}
    return data

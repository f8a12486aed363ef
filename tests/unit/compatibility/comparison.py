"""What a release offered and a later interface does not. Additions are no difference, unless they are required."""

from collections.abc import Iterator
from typing import NamedTuple


def breaks(old: dict, new: dict) -> list[str]:
    """Return one message per incompatible change between two results of ``interface_probe``."""
    found = [
        f"{kind} {name}: removed"
        for kind, names in old["names"].items()
        for name in names
        if name not in new["names"][kind]
    ]
    for name, arguments in old["commands"].items():
        found += _command(f"command `{name}`", arguments, new["commands"].get(name))
    schemas = Schemas(old["schemas"], new["schemas"])
    for name, operation in old["operations"].items():
        found += _operation(name, operation, new["operations"].get(name), schemas)
    for name, parts in old["declarations"].items():
        found += _declaration(name, parts, new["declarations"].get(name), schemas)
    for name, signature in old["signatures"].items():
        found += signature_breaks(name, signature, new["signatures"].get(name))
    return found


def _declaration(where: str, old: dict, new: dict | None, schemas: "Schemas") -> Iterator[str]:
    if new is None:
        yield f"{where}: removed"
        return
    for part, was in old.items():
        yield from schemas.compare(f"{where} {part}", was, new[part], is_input=part == "input")


def signature_breaks(where: str, old: dict, new: dict | None) -> Iterator[str]:
    """Yield what breaks a call that was valid for the old signature. An attribute or a constant has an empty one."""
    if new is None:
        yield f"{where}: removed"
    elif old and not new:
        yield f"{where}: has no signature now"
    elif old:
        if old["is_async"] != new["is_async"]:
            yield f"{where}: is {'' if new['is_async'] else 'not '}async now"
        yield from _arguments(where, _by_identity(old["arguments"]), _by_identity(new["arguments"]))


class Argument(NamedTuple):
    name: str
    position: int | None
    is_required: bool


def _by_identity(arguments: list) -> dict[str, Argument]:
    """Return arguments by what identifies them to a caller: the name, unless a call cannot use it."""
    found = {}
    for position, (name, kind, is_required) in enumerate(arguments, 1):
        unnamed = {"positional_only": f"{position}", "var_positional": "*", "var_keyword": "**"}
        is_positional = kind.startswith("positional")
        found[unnamed.get(kind, name)] = Argument(name, position if is_positional else None, is_required)
    return found


def _arguments(where: str, old: dict[str, Argument], new: dict[str, Argument]) -> Iterator[str]:
    by_position = {str(each.position): each for each in new.values() if each.position}
    was_required = set()
    for identity, was in old.items():
        now = new.get(identity) or by_position.get(identity)
        if now is None:
            yield f"{where} argument {was.name}: removed or renamed"
            continue
        if was.position and now.position is None:
            yield f"{where} argument {was.name}: keyword-only now"
        elif was.position and now.position != was.position:
            yield f"{where} argument {was.name}: moved from position {was.position} to {now.position}"
        if was.is_required:
            was_required.add(now.name)
    for now in new.values():
        if now.is_required and now.name not in was_required:
            yield f"{where} argument {now.name}: required now"


def _command(where: str, old: dict, new: dict | None) -> Iterator[str]:
    if new is None:
        yield f"{where}: removed"
        return
    for flag, was in old.items():
        if flag not in new:
            yield f"{where} {flag}: removed"
            continue
        if was["takes_value"] != new[flag]["takes_value"]:
            yield f"{where} {flag}: takes {'no' if was['takes_value'] else 'a'} value now"
        yield from _choices(f"{where} {flag}", was.get("choices"), new[flag].get("choices"), is_input=True)
    yield from (f"{where} {flag}: required now" for flag in _required(new) if flag not in _required(old))


def _required(arguments: dict) -> list[str]:
    return [name for name, row in arguments.items() if row["is_required"]]


def _choices(where: str, old: list | None, new: list | None, *, is_input: bool) -> Iterator[str]:
    if new is not None and old is not None:
        yield from (f"{where}: value {value!r} removed" for value in old if value not in new)
    elif new is not None and is_input:
        yield f"{where}: limited to {new} now"


def _operation(where: str, old: dict, new: dict | None, schemas: "Schemas") -> Iterator[str]:
    if new is None:
        yield f"{where}: removed"
        return
    for name, was in old["parameters"].items():
        yield from schemas.compare(
            f"{where} parameter {name}", was, new["parameters"].get(name), is_input=True
        )
    for name in set(_required(new["parameters"])) - set(_required(old["parameters"])):
        yield f"{where} parameter {name}: required now"
    for media, was in old["request"].items():
        yield from schemas.compare(f"{where} request", was, new["request"].get(media), is_input=True)
    for status, bodies in old["responses"].items():
        if status not in new["responses"]:
            yield f"{where} response {status}: removed"
            continue
        for media, was in bodies.items():
            yield from schemas.compare(
                f"{where} response", was, new["responses"][status].get(media), is_input=False
            )


class Schemas:
    """The named schemas of both interfaces. Only their content is compared: JSON does not carry their names."""

    def __init__(self, old: dict, new: dict) -> None:
        self.old, self.new = old, new

    def compare(self, where: str, old: dict, new: dict | None, *, is_input: bool) -> Iterator[str]:
        """Yield what breaks a client that sends (``is_input``) or reads a value of the old schema."""
        if new is None:
            yield f"{where}: removed"
            return
        old, new = _resolved(old, self.old), _resolved(new, self.new)
        types = old.get("type"), new.get("type")
        compatible = (
            [("integer", "number"), (types[0], None)]
            if is_input
            else [("number", "integer"), (None, types[1])]
        )
        if types[0] != types[1] and types not in compatible:
            yield f"{where}: type changed from {types[0]} to {types[1]}"
            return
        if is_input and old.get("nullable") and not new.get("nullable"):
            yield f"{where}: rejects null now"
        if not is_input and new.get("nullable") and not old.get("nullable"):
            yield f"{where}: may be null now"
        yield from _choices(where, old.get("enum"), new.get("enum"), is_input=is_input)
        yield from self._fields(where, old, new, is_input=is_input)
        for key, suffix in (("items", "[]"), ("additionalProperties", ".*")):
            if old.get(key) and (key in new or "properties" not in new):
                yield from self.compare(where + suffix, old[key], new.get(key), is_input=is_input)

    def _fields(self, where: str, old: dict, new: dict, *, is_input: bool) -> Iterator[str]:
        fields = new.get("properties", {})
        for name, was in old.get("properties", {}).items():
            yield from self.compare(f"{where}.{name}", was, fields.get(name), is_input=is_input)
        before, after = set(old.get("required", ())), set(new.get("required", ()))
        if is_input:
            yield from (f"{where}.{name}: required now" for name in sorted(after - before))
        else:
            yield from (
                f"{where}.{name}: may be absent now" for name in sorted((before - after) & fields.keys())
            )


def _resolved(schema: dict, named: dict) -> dict:
    """Return a schema with references followed, and with the parts of ``allOf`` and ``oneOf`` merged."""
    parts = [*schema.get("allOf", ()), *schema.get("oneOf", ())]
    if "$ref" in schema:
        parts.append(named[schema["$ref"]])
    merged = dict(schema)
    for part in (_resolved(part, named) for part in parts):
        for key in part.keys() & merged.keys() & {"enum", "properties"}:
            merged[key] = merged[key] + part[key] if key == "enum" else merged[key] | part[key]
        merged = part | merged
    return merged

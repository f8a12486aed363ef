"""Reads and writes the YAML and JSON that users edit. Errors name the file, the line, the field and the cause.

Values are those of JSON. An unquoted YAML scalar is a number or a boolean only where that is unambiguous: ``20:23``,
``off``, ``010`` and ``2026-01-31`` are text, and the field decides what they mean.
"""

import io
import json
import math
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from decimal import Decimal
from functools import lru_cache
from types import MappingProxyType
from typing import Any, Final, Literal

import yaml

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.document_syntax import (
    JSON_LITERAL,
    PLAIN,
    QUOTED,
    DocumentError,
    FieldPath,
    JsonParser,
    Node,
    YamlParser,
    expansion_limit,
    field_name,
)
from nfvportal.common.inputs.text import decode

__all__ = [
    "DOCUMENT_MAX_BYTES",
    "Converter",
    "Document",
    "DocumentError",
    "flag_or_text",
    "number_or_text",
    "plain_value",
    "read_document",
    "write_document",
]

DOCUMENT_MAX_BYTES: Final = 32 * 2**20
DEPTH_MAX: Final = 32
_NUMBER_MAX_CHARS: Final = 400
_CONSTANTS: Final[Mapping[str, bool | None]] = {
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
    **dict.fromkeys(("true", "True", "TRUE"), True),
    **dict.fromkeys(("false", "False", "FALSE"), False),
}
_FLAGS: Final = {"yes": True, "on": True, "true": True, "no": False, "off": False, "false": False}
_NUMBER: Final = re.compile(
    r"[-+]?(?:(?P<whole>[0-9]+(?:_[0-9]+)*)"
    r"|(?P<based>0x[0-9a-fA-F]+(?:_[0-9a-fA-F]+)*|0o[0-7]+|0b[01]+(?:_[01]+)*)"
    r"|(?P<scaled>[0-9]+[eE]\+?[0-9]{1,2})"
    r"|(?:[0-9]+(?:_[0-9]+)*(?:\.(?:[0-9]+(?:_[0-9]+)*)?)?|\.[0-9]+)(?:[eE][-+]?[0-9]+)?)"
)
_JSON_START: Final = re.compile(r'\s*(?:\[\s*)*\{\s*"')
_TAG_TYPES: Final[Mapping[str, tuple[type, ...]]] = {
    "int": (int,), "float": (int, float), "bool": (bool,), "null": (type(None),),
}  # fmt: skip

Converter = Callable[[str], Any]


@dataclass(frozen=True, slots=True)
class Document:
    """The value of a file, and where each field is in it.

    A path is ``"sites[3].name"``, ``"sites.3.name"`` or ``("sites", 3, "name")``.
    """

    value: Any
    source: str
    root: Node

    def line(self, path: str | Sequence[str | int]) -> int:
        """Return the line of a field, or of the nearest enclosing field if it is missing."""
        return self._find(path)[0].line

    def written(self, path: str | Sequence[str | int]) -> str | None:
        """Return a scalar as it was typed, such as ``1.10``; ``None`` for null, a collection or a missing field."""
        node, is_found = self._find(path)
        return node.content if is_found and isinstance(node.content, str) and not _is_null(node) else None

    def error(self, path: str | Sequence[str | int], cause: str) -> DocumentError:
        """Return an error about a field, with its file and line."""
        field = path if isinstance(path, str) else field_name(tuple(path))
        return DocumentError(self.source, self.line(path), field, cause)

    @contextmanager
    def locating_errors(self) -> Iterator[None]:
        """Add the file and line to an ``InvalidInputError`` about a field of this document."""
        try:
            yield
        except InvalidInputError as error:
            raise self.error(error.field, error.limit) from error

    def _find(self, path: str | Sequence[str | int]) -> tuple[Node, bool]:
        is_dotted = isinstance(path, str)
        steps = re.findall(r"[^.\[\]]+", path) if isinstance(path, str) else [str(step) for step in path]
        node = self.root
        while steps:
            content, count = node.content, 1
            if isinstance(content, list) and steps[0].isdecimal() and int(steps[0]) < len(content):
                node = content[int(steps[0])]
            elif isinstance(content, dict):
                count = len(steps) if is_dotted else 1  # a key may contain dots
                while count and ".".join(steps[:count]) not in content:
                    count -= 1
                if not count:
                    return node, False
                node = content[".".join(steps[:count])]
            else:
                return node, False
            steps = steps[count:]
        return node, True


def read_document(
    data: bytes | str,
    source: str = "",
    *,
    syntax: Literal["auto", "json"] = "auto",
    max_bytes: int = DOCUMENT_MAX_BYTES,
    max_depth: int = DEPTH_MAX,
    converters: Mapping[str, Converter] = MappingProxyType({}),
) -> Document:
    """Return the YAML or JSON document in a file's content. An empty file has the value ``None``.

    Args:
        source: the file's name, for errors. A name that ends in ``.json`` selects JSON.
        max_bytes: counts characters if ``data`` is text.
        converters: by key. Each receives the typed text of the scalars under such a key, or in a list under it,
            except null. It returns the value or raises ``ValueError``.

    Raises:
        DocumentError: the document is malformed, too large or too deep, or a converter rejects a value.
    """
    if len(data) > max_bytes:
        raise DocumentError(source, 1, "", f"must be at most {max_bytes:,} bytes")
    try:
        text = data if isinstance(data, str) else decode(data, "", max_bytes)
    except InvalidInputError as error:
        raise DocumentError(source, int(error.field.removeprefix("line ") or 1), "", error.limit) from None
    text = text.lstrip("\ufeff").removesuffix("\x1a").replace("\r\n", "\n").replace("\r", "\n")
    root = _parse(text, source, syntax == "json" or source.lower().endswith(".json"), max_depth)
    builder = _Builder(source, converters, max_depth, expansion_limit(text))
    return Document(builder.value(root, (), None), source, root)


def _parse(text: str, source: str, is_json: bool, max_depth: int) -> Node:
    first = text.lstrip()[:1]
    if not first:
        return Node(1, "")
    if not is_json and first not in "{[":
        return YamlParser(text, source, max_depth).parse()
    try:
        return JsonParser(text, source, max_depth).parse()
    except DocumentError as json_error:
        if is_json or json_error.field:
            raise
        try:  # YAML's flow style starts like JSON
            return YamlParser(text, source, max_depth).parse()
        except DocumentError as yaml_error:
            raise (json_error if _JSON_START.match(text) else yaml_error) from None


class _Builder:
    """Turns nodes into values. Every alias becomes a copy, so depth and size are checked again here."""

    def __init__(self, source: str, converters: Mapping[str, Converter], max_depth: int, budget: int) -> None:
        self._source = source
        self._converters = converters
        self._max_depth = max_depth
        self._budget = budget

    def value(self, node: Node, path: FieldPath, converter: Converter | None) -> Any:
        content = node.content
        self._budget -= 1 + len(content) // 64 if isinstance(content, str) else 1
        if self._budget < 0:
            raise DocumentError(self._source, node.line, "", "aliases (*name) expand to too many values")
        if isinstance(content, str):
            try:
                return converter(content) if converter and not _is_null(node) else _scalar(content, node.kind)
            except ValueError as error:
                cause = error.limit if isinstance(error, InvalidInputError) else str(error)
                raise DocumentError(self._source, node.line, field_name(path), cause) from None
        if len(path) >= self._max_depth:
            raise DocumentError(
                self._source, node.line, "", f"must be nested at most {self._max_depth} levels deep"
            )
        if isinstance(content, list):
            return [self.value(item, (*path, index), converter) for index, item in enumerate(content)]
        return {
            key: self.value(item, (*path, key), self._converters.get(key)) for key, item in content.items()
        }


def _is_null(node: Node) -> bool:
    return node.kind != QUOTED and _CONSTANTS.get(str(node.content), False) is None


def _scalar(text: str, kind: str) -> Any:
    if kind == QUOTED:
        return text
    value = plain_value(text)
    if kind == JSON_LITERAL and isinstance(value, str):
        raise ValueError("must be a finite number")
    if kind not in (PLAIN, JSON_LITERAL) and type(value) not in _TAG_TYPES[kind]:
        raise ValueError(f"does not match its tag !!{kind}")
    return value


def plain_value(text: str) -> Any:
    """Return the value of an unquoted scalar.

    >>> [plain_value(text) for text in ("2e3", "0x1F", "1.5", "true", "off", "20:23", "010")]
    [2000, 31, 1.5, True, 'off', '20:23', '010']
    """
    if text in _CONSTANTS:
        return _CONSTANTS[text]
    if len(text) > _NUMBER_MAX_CHARS or (match := _NUMBER.fullmatch(text)) is None:
        return text
    if digits := match["whole"]:
        # YAML 1.1 reads 010 as 8 and YAML 1.2 as 10.
        return text if digits[0] == "0" and abs(int(text)) > 9 else int(text)
    if match["based"]:
        return int(text, 0)
    if match["scaled"]:
        return int(Decimal(text))
    return number if math.isfinite(number := float(text)) else text


def number_or_text(text: str) -> Any:
    """Convert a rate: like ``plain_value``, but ``50.000`` stays text, which ``values`` rejects as ambiguous."""
    return text if re.fullmatch(r"[1-9][0-9]{0,2}\.[0-9]{2}0", text) else plain_value(text)


def flag_or_text(text: str) -> Any:
    """Convert a boolean: like ``plain_value``, and with ``yes``, ``no``, ``on`` and ``off``."""
    return _FLAGS.get(text.lower(), plain_value(text))


class _Dumper(getattr(yaml, "CSafeDumper", yaml.SafeDumper)):  # type: ignore[misc]
    """Quotes text that this reader or another YAML version would take for something else."""

    def ignore_aliases(self, data: object) -> bool:
        return True

    def scalar_event(self, value: object) -> yaml.ScalarEvent:
        node = self.represent_data(value)
        as_plain, as_quoted = (
            self.resolve(yaml.ScalarNode, node.value, how) for how in ((True, False), (False, True))
        )
        return yaml.ScalarEvent(
            None, node.tag, (node.tag == as_plain, node.tag == as_quoted), node.value, style=node.style
        )

    def represent_text(self, text: str) -> Any:
        style = None
        if _NUMBER.fullmatch(text) or text in ("y", "Y", "n", "N") or text.startswith("\xa0"):
            style = "'"
        if not text.replace("\xa0", " ").isprintable():
            style = '"'
        return self.represent_scalar("tag:yaml.org,2002:str", text, style=style)


_Dumper.add_representer(str, _Dumper.represent_text)


def write_document(value: Any, syntax: Literal["yaml", "json"] = "yaml") -> str:
    """Return JSON values as text that ``read_document`` reads back identically. Keys keep their order.

    Raises:
        TypeError, ValueError: the value holds something that JSON cannot represent.
    """
    if syntax == "json":
        return json.dumps(value, indent=2, ensure_ascii=False, allow_nan=False) + "\n"
    plain = json.loads(json.dumps(value, allow_nan=False))  # turns enumerations and tuples into plain values
    dumper = _Dumper(text := io.StringIO(), allow_unicode=True, width=110)
    # Most keys and values repeat, and finding their style takes longer than writing them.
    scalar_event = lru_cache(maxsize=None, typed=True)(dumper.scalar_event)

    def emit(item: Any) -> None:
        if isinstance(item, dict):
            dumper.emit(yaml.MappingStartEvent(None, None, implicit=True, flow_style=False))
            for name, each in item.items():
                dumper.emit(scalar_event(name))
                emit(each)
            dumper.emit(yaml.MappingEndEvent())
        elif isinstance(item, list):
            dumper.emit(yaml.SequenceStartEvent(None, None, implicit=True, flow_style=False))
            for each in item:
                emit(each)
            dumper.emit(yaml.SequenceEndEvent())
        else:  # the cache would take -0.0 for 0.0
            dumper.emit(dumper.scalar_event(item) if isinstance(item, float) else scalar_event(item))

    dumper.open()
    dumper.emit(yaml.DocumentStartEvent())
    emit(plain)
    dumper.emit(yaml.DocumentEndEvent())
    dumper.close()
    return text.getvalue()

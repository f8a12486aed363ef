"""Parses YAML and JSON text into one kind of tree that records lines. ``documents`` turns the tree into values."""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final, NoReturn

import yaml

from nfvportal.common.errors import InvalidInputError

PLAIN: Final = ""  # an unquoted scalar, whose spelling decides its type
QUOTED: Final = "str"
JSON_LITERAL: Final = "json"
_LOADER: Final = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_TAG_PREFIX: Final = "tag:yaml.org,2002:"
_SCALAR_TAGS: Final = {f"{_TAG_PREFIX}{name}": name for name in ("str", "int", "float", "bool", "null")}
_COLLECTION_TAGS: Final = (None, "!", f"{_TAG_PREFIX}map", f"{_TAG_PREFIX}seq")
_JSON_TOKEN: Final = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"|[{}\[\]\n]|[^\s,:{}\[\]"]+')
_UNPRINTABLE: Final = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x84\x86-\x9f\ud800-\udfff\ufffe\uffff]")
_TAB_ONLY_LINE: Final = re.compile(r"^ *\t[ \t]*(?=#|$)", re.MULTILINE)
_NO_BREAK_INDENT: Final = (
    "is indented with no-break spaces, as text copied from a web page can be; use spaces"
)

# Reading takes microseconds per value. A network of 2,000 branches stays far below both limits.
ITEMS_MAX: Final = 200_000
VALUES_MAX: Final = 2_000_000

FieldPath = tuple[str | int, ...]


class DocumentError(InvalidInputError):
    """A fault in a YAML or JSON document. ``line`` counts from 1; ``source`` may be empty."""

    def __init__(self, source: str, line: int, field: str, limit: str) -> None:
        super().__init__(field, limit)
        self.source = source
        self.line = line

    def __str__(self) -> str:
        place = f"{self.source}: line {self.line}" if self.source else f"line {self.line}"
        return f"{place}: {super().__str__()}"


@dataclass(slots=True)
class Node:
    """A scalar, list or mapping. The line of a mapping's value is that of its key.

    Args:
        kind: of a scalar: ``PLAIN``, ``QUOTED``, ``JSON_LITERAL`` or the name of an explicit tag.
    """

    line: int
    content: "str | list[Node] | dict[str, Node]"
    kind: str = PLAIN


def field_name(path: FieldPath) -> str:
    """Return a path as errors show it, such as ``sites[3].name``."""
    parts = (f"[{step}]" if isinstance(step, int) else f".{step[:64]}" for step in path)
    return "".join(parts).removeprefix(".").encode(errors="backslashreplace").decode()


class _Parser:
    """The rules that both syntaxes share."""

    def __init__(self, text: str, source: str, max_depth: int) -> None:
        self._text = text
        self._source = source
        self._max_depth = max_depth
        self._value_count = 0

    def _fail(self, line: int, path: FieldPath, cause: str) -> NoReturn:
        raise DocumentError(self._source, line, field_name(path), cause) from None

    def _check_depth(self, line: int, path: FieldPath) -> None:
        if len(path) >= self._max_depth:
            self._fail(line, (), f"must be nested at most {self._max_depth} levels deep")

    def _count(self, line: int, path: FieldPath) -> None:
        """Count the value at a path."""
        self._value_count += 1
        if path and path[-1] == ITEMS_MAX:
            self._fail(line, path[:-1], f"must have at most {ITEMS_MAX:,} items")
        if self._value_count > VALUES_MAX:
            self._fail(line, (), f"must have at most {VALUES_MAX:,} values; split it into several files")

    def _fail_duplicate(self, first: Node, line: int, path: FieldPath) -> NoReturn:
        where = f"line {line}" if first.line == line else f"lines {first.line} and {line}"
        self._fail(line, path, f"is given twice, in {where}")


class JsonParser(_Parser):
    """Parses JSON. The standard library checks the syntax; a pass over the tokens then finds the lines."""

    def parse(self) -> Node:
        """Return the tree.

        Raises:
            DocumentError: invalid syntax, a duplicate key, or too deep.
        """
        try:
            json.loads(self._text, parse_int=str, parse_float=str)
        except json.JSONDecodeError as error:
            self._fail(error.lineno, (), f"is not valid JSON: {_json_cause(error)} (column {error.colno})")
        except RecursionError:
            self._fail(1, (), f"must be nested at most {self._max_depth} levels deep")
        self._tokens = self._scan()
        return self._node(*next(self._tokens), ())

    def _scan(self) -> Iterator[tuple[str, int]]:
        line = 1
        for match in _JSON_TOKEN.finditer(self._text):
            if (token := match.group()) == "\n":
                line += 1
            else:
                yield token, line

    def _node(self, token: str, line: int, path: FieldPath) -> Node:
        self._count(line, path)
        if token[0] == '"':
            return Node(line, _json_string(token), QUOTED)
        if token not in ("[", "{"):
            return Node(line, token, JSON_LITERAL)
        self._check_depth(line, path)
        if token == "[":  # noqa: S105
            items: list[Node] = []
            while (item := next(self._tokens))[0] != "]":
                items.append(self._node(*item, (*path, len(items))))
            return Node(line, items)
        fields: dict[str, Node] = {}
        while (key := next(self._tokens))[0] != "}":
            name = _json_string(key[0])
            if name in fields:
                self._fail_duplicate(fields[name], key[1], (*path, name))
            fields[name] = self._node(next(self._tokens)[0], key[1], (*path, name))
        return Node(line, fields)


def _json_string(token: str) -> str:
    return str(json.loads(token)) if "\\" in token else token[1:-1]


def _json_cause(error: json.JSONDecodeError) -> str:
    before, rest = error.doc[: error.pos].rstrip(), error.doc[error.pos :]
    previous_line = before.count("\n") + 1
    if error.msg.startswith("Invalid control"):
        return (
            "a quote is not closed"
            if rest[:1] == "\n"
            else "write a tab as \\t and remove control characters"
        )
    if error.msg.startswith("Unterminated"):
        return "a quote is not closed"
    if error.msg.startswith("Invalid \\"):
        return "write a backslash as \\\\"
    if not rest:
        return "the text ends before all brackets are closed"
    if rest.startswith(("//", "/*", "#")):
        return "comments are not allowed"
    if rest[0] in "'“”„‘’":
        return 'use straight double quotes (")'
    if rest[0].isspace():
        return f"replace the character U+{ord(rest[0]):04X} with a space"
    if (rest[0] in "]}" and before.endswith(",")) or "trailing comma" in error.msg:
        return f"remove the trailing comma in line {previous_line}"
    if error.msg.startswith("Expecting ','"):
        return f"a comma or a closing bracket is missing after the value in line {previous_line}"
    return {
        "Extra data": "there is more text after the end of the document",
        "Expecting value": "expected text in double quotes, a number, true, false, null, a list or an object",
    }.get(error.msg, error.msg[0].lower() + error.msg[1:])


def _line_of(event: Any) -> int:
    return int(event.start_mark.line) + 1


class YamlParser(_Parser):
    """Parses YAML from libyaml's events. An alias shares its anchor's nodes, so the tree stays small."""

    def parse(self) -> Node:
        """Return the tree of the only document that is not empty.

        Raises:
            DocumentError: invalid syntax, a duplicate key, an unknown tag, several documents, or too deep.
        """
        if found := _UNPRINTABLE.search(self._text):
            line = self._text.count("\n", 0, found.start()) + 1
            self._fail(line, (), f"contains the control character U+{ord(found.group()):04X}")
        try:
            try:
                return self._document(self._text)
            except yaml.scanner.ScannerError:
                # libyaml rejects a tab even on a blank line or before a comment.
                if (cleaned := _TAB_ONLY_LINE.sub("", self._text)) == self._text:
                    raise
                return self._document(cleaned)
        except yaml.MarkedYAMLError as error:
            self._fail_syntax(error)
        except yaml.YAMLError as error:
            self._fail(1, (), f"is not valid YAML: {' '.join(str(error).split())[:200]}")

    def _document(self, text: str) -> Node:
        loader: Any = _LOADER(text)
        self._next = loader.get_event
        self._anchors: dict[str, Node] = {}
        self._merged_count = self._value_count = 0
        root = None
        try:
            while not isinstance(event := self._next(), yaml.StreamEndEvent):
                if not isinstance(event, yaml.DocumentStartEvent):
                    continue
                node = self._node(self._next(), ())
                if node.content == "" and node.kind == PLAIN:
                    continue
                if root is not None:
                    cause = "starts a second YAML document; remove the --- or use one file per document"
                    self._fail(_line_of(event), (), cause)
                root = node
        finally:
            loader.dispose()
        return root or Node(1, "")

    def _node(self, event: Any, path: FieldPath) -> Node:
        line = _line_of(event)
        self._count(line, path)
        if type(event) is yaml.AliasEvent:
            if (target := self._anchors.get(event.anchor or "")) is None:
                self._fail(
                    line, path, f"*{event.anchor} has no anchor before it; quote text that starts with *"
                )
            return Node(line, target.content, target.kind)
        if type(event) is yaml.ScalarEvent:
            node = Node(line, event.value, QUOTED if event.style else PLAIN)
            if event.tag is not None:
                node.kind = _SCALAR_TAGS.get(event.tag) or self._fail_tag(event, path)
        else:
            self._check_depth(line, path)
            if event.tag not in _COLLECTION_TAGS:
                self._fail_tag(event, path)
            is_mapping = type(event) is yaml.MappingStartEvent
            node = Node(line, self._fields(path) if is_mapping else self._items(path))
        if event.anchor is not None:
            self._anchors[event.anchor] = node
        return node

    def _items(self, path: FieldPath) -> list[Node]:
        items: list[Node] = []
        while type(event := self._next()) is not yaml.SequenceEndEvent:
            items.append(self._node(event, (*path, len(items))))
        return items

    def _fields(self, path: FieldPath) -> dict[str, Node]:
        fields: dict[str, Node] = {}
        merged: dict[str, Node] = {}
        while type(event := self._next()) is not yaml.MappingEndEvent:
            if isinstance(event, yaml.CollectionStartEvent):
                self._fail(_line_of(event), path, "a key must be text; quote text that starts with { or [")
            key = self._node(event, path)
            if not isinstance(name := key.content, str):
                self._fail(key.line, path, "a key must be text, not a list or a mapping")
            if key.kind == PLAIN and name.startswith("\xa0"):
                self._fail(key.line, (), _NO_BREAK_INDENT)
            if name in fields:
                self._fail_duplicate(fields[name], key.line, (*path, name))
            value = self._node(self._next(), (*path, name))
            value.line = key.line
            if name == "<<" and key.kind == PLAIN:
                self._merge(merged, value, path)
            else:
                fields[name] = value
        return merged | fields if merged else fields

    def _merge(self, merged: dict[str, Node], value: Node, path: FieldPath) -> None:
        """Add the mappings of a merge key; of several, the first takes precedence."""
        for node in reversed(value.content) if isinstance(value.content, list) else [value]:
            if not isinstance(node.content, dict):
                self._fail(value.line, (*path, "<<"), "must be a mapping or a list of mappings")
            self._merged_count += len(node.content)
            if self._merged_count > expansion_limit(self._text):
                self._fail(value.line, (), "aliases (*name) expand to too many values")
            merged.update(node.content)

    def _fail_tag(self, event: Any, path: FieldPath) -> NoReturn:
        tag = event.tag.replace(_TAG_PREFIX, "!!")[:64]
        cause = f"the tag {tag} is not supported; quote text that starts with !"
        self._fail(_line_of(event), path, cause)

    def _fail_syntax(self, error: yaml.MarkedYAMLError) -> NoReturn:
        lines = self._text.split("\n")
        start = error.context_mark.line + 1 if error.context_mark else None
        last = len(lines) - (not lines[-1])
        line = min(error.problem_mark.line + 1 if error.problem_mark else 1, last)
        text, context, cause = lines[line - 1], error.context or "", error.problem or ""
        indent = text[: len(text) - len(text.lstrip())]
        if start and "quoted scalar" in context and "found unexpected" in cause:
            self._fail(start, (), f"is not valid YAML: the quote opened in line {start} is never closed")
        if "\t" in indent:
            self._fail(line, (), "is indented with a tab; YAML allows only spaces")
        if "\xa0" in indent:
            self._fail(line, (), _NO_BREAK_INDENT)
        for number in (line - 1, start or line, line):
            if number >= 1 and ":\xa0" in lines[min(number, last) - 1]:
                self._fail(number, (), "has a no-break space after a colon; use an ordinary space")
        if text.startswith("```"):
            self._fail(line, (), "has a Markdown code fence; remove the lines with ```")
        if start and "simple key" in context:
            line, cause = start, "expected a key, a colon and a space"
        elif "mapping values are not allowed" in cause:
            cause = "unexpected colon; check the indentation and the line above, and quote text that contains ': '"
        elif start and start < line:
            cause = f"{cause} {context} that starts in line {start}"
        self._fail(line, (), f"is not valid YAML: {cause}")


def expansion_limit(text: str) -> int:
    """Return how many values a text may have once its aliases are expanded; without aliases it has fewer."""
    return 100_000 + len(text)

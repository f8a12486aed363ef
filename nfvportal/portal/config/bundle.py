"""Reads configuration files into one list of objects per section, each with its file and line."""

import difflib
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.documents import DOCUMENT_MAX_BYTES, Document, DocumentError, read_document
from nfvportal.common.inputs.text import place, read_bytes
from nfvportal.plugins.discovery import installed_names
from nfvportal.plugins.registry import registry
from nfvportal.portal.config.outcome import ConfigError, Problem, key_name

VERSION: Final = 1
SUFFIXES: Final = (".yaml", ".yml", ".json")


@dataclass(slots=True, eq=False)
class Entry:
    """One object of a document. ``document`` is ``None`` if it was not read from a file."""

    section: str
    index: int
    data: dict[str, Any]
    document: Document | None
    key: tuple[str, ...] = ()

    @property
    def source(self) -> str:
        """The name of its file."""
        return self.document.source if self.document else ""

    @property
    def place(self) -> str:
        """Its file and line, or else its position in the section."""
        if self.document is None:
            return f"{self.section}[{self.index}]"
        return place(self.source, self.document.line((self.section, self.index)))

    def problem(self, field: str, message: str) -> Problem:
        """Return a problem with a field of this object, such as ``virtual_subnets[0].prefix``."""
        line = self.document.line(f"{self.section}[{self.index}].{field}") if self.document else None
        name = key_name(self.key) or f"#{self.index + 1}"
        return Problem(
            file=self.source, line=line, section=self.section, name=name, field=field, message=message
        )


@dataclass(slots=True)
class Bundle:
    """The content of one or more documents.

    Args:
        sections: has a list, possibly empty, for each section that a document names.
        secrets: values of secret references that were sent with the documents.
        problems: faults of their structure, reported together with those of the objects.
        reads_host: whether secret references may read this process's environment and files.
    """

    sections: dict[str, list[Entry]] = field(default_factory=dict)
    secrets: dict[str, str] = field(default_factory=dict, repr=False)
    problems: list[Problem] = field(default_factory=list)
    reads_host: bool = False

    def add(self, value: Any, document: Document | None = None) -> None:
        """Add the sections of one document."""
        if not isinstance(value, Mapping):
            self._reject(document, (), "must be a mapping of sections, such as `sites:` and `devices:`")
            return
        for name, content in value.items():
            if name == "version":
                if str(content) != str(VERSION):
                    self._reject(document, (name,), f"must be {VERSION}, the format that this release reads")
            elif name == "secrets":
                self._add_secrets(content, document)
            elif name in registry().config_sections:
                self._add_section(name, content, document)
            elif name != "$schema" and not name.startswith("x-"):
                self._reject(document, (name,), unknown_section(name))

    def _add_section(self, name: str, content: Any, document: Document | None) -> None:
        if not isinstance(content, list):
            self._reject(
                document, (name,), "must be a list of objects, each starting with `- `; write [] for none"
            )
            return
        entries = self.sections.setdefault(name, [])
        for index, item in enumerate(content):
            entry = Entry(name, index, item, document)
            if isinstance(item, Mapping):
                entries.append(entry)
            else:
                self.problems.append(entry.problem("", "must be a mapping of fields, such as `name: ...`"))

    def _add_secrets(self, content: Any, document: Document | None) -> None:
        if not isinstance(content, Mapping):
            self._reject(document, ("secrets",), "must be a mapping of names to values")
            return
        for name, value in content.items():
            text = document.written(("secrets", name)) if document else value
            if name in self.secrets:
                self._reject(document, ("secrets", name), "is defined twice")
            elif isinstance(text, str) and text:
                self.secrets[name] = text
            else:
                self._reject(document, ("secrets", name), "must be text and not empty")

    def _reject(self, document: Document | None, path: tuple[str, ...], message: str) -> None:
        file, line = (document.source, document.line(path)) if document else ("", None)
        self.problems.append(Problem(file=file, line=line, field=printable(".".join(path)), message=message))


def printable(text: str) -> str:
    """Return a user's text for a message: short, on one line, and storable."""
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text[:200])


def unknown_name(what: str, name: str, known: Collection[str]) -> str:
    """Return the message for a misspelt section or field."""
    if close := difflib.get_close_matches(name[:100].lower(), list(known), n=1):
        return f"is not a known {what}; did you mean {close[0]}?"
    return f"is not a known {what}; use one of {', '.join(known)}"


def unknown_section(name: str) -> str:
    """Return why a name is not a section of this portal."""
    app = name.partition(".")[0]
    if app not in registry().apps and app in installed_names():
        return f"belongs to the app {app}, which is disabled; add the app to NFV_APPS or remove the section"
    return unknown_name("section", name, registry().config_sections)


def bundle_of(value: Mapping[str, Any]) -> Bundle:
    """Return a document that a program has built."""
    bundle = Bundle()
    bundle.add(value)
    return bundle


def bundle_read(files: Iterable[Sequence[Any]], *, reads_host: bool = False) -> Bundle:
    """Return the documents in ``(name, bytes or text)`` pairs.

    Raises:
        ConfigError: a file is malformed, or no file has a section.
    """
    bundle, malformed = Bundle(reads_host=reads_host), []
    for name, content in files:
        try:
            document = read_document(content, name)
        except DocumentError as error:
            malformed.append(
                Problem(file=name, line=error.line, field=printable(error.field), message=error.limit)
            )
            continue
        if document.value is not None:
            bundle.add(document.value, document)
    if malformed:  # objects of the other files would fail for lack of those in this one
        raise ConfigError([*malformed, *bundle.problems])
    if not bundle.sections:
        raise ConfigError(bundle.problems or [Problem(message="the input has no configuration section")])
    return bundle


def files_in(path: Path) -> list[tuple[str, bytes]]:
    """Return a file, or the YAML and JSON files below a directory except hidden ones and ``*.schema.json``.

    Raises:
        InvalidInputError: a file is unreadable or too large, or the directory has none.
    """
    found = _files_below(path) if path.is_dir() else [path]
    if not found:
        raise InvalidInputError(str(path), f"has no file that ends in {', '.join(SUFFIXES)}")
    return [(str(file), read_bytes(file, DOCUMENT_MAX_BYTES)) for file in found]


def _files_below(directory: Path) -> list[Path]:
    # Unlike rglob, this fails on an unreadable directory; its objects would otherwise be pruned.
    try:
        children = sorted(child for child in directory.iterdir() if not child.name.startswith("."))
        found = []
        for child in children:
            if child.is_dir():
                found += _files_below(child)
            elif child.suffix.lower() in SUFFIXES and not child.name.endswith(".schema.json"):
                found.append(child)
    except OSError as error:
        raise InvalidInputError(str(directory), f"cannot be read: {error.strerror}") from error
    return found

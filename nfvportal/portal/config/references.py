"""Secrets in documents: ``{env: NAME}`` and ``{file: PATH}`` stand for values that are never exported or shown."""

import hashlib
import os
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.document_syntax import field_name
from nfvportal.common.inputs.text import read_text
from nfvportal.portal.config.bundle import Bundle, Entry, printable
from nfvportal.portal.config.section import Data, FieldPath, Key, Section

HIDDEN: Final = "(secret)"
CHANGED: Final = "(new secret)"
MAX_SECRET_BYTES: Final = 100_000
_SCRUB_MIN_LENGTH: Final = 6
# Called with a secret's path, the same path with list items named, its value, and the stored value.
Replace = Callable[[FieldPath, Key, Any, Any], Any]


def variable_name(section: str, key: Key, steps: Sequence[str]) -> str:
    """Return the environment variable by which an export refers to a secret.

    >>> variable_name("recipients", ("noc-mail",), ["address"])
    'SECRET_RECIPIENTS__NOC_MAIL__ADDRESS'
    >>> variable_name("recipients", ("NOC mail",), ["address"]).startswith("SECRET_RECIPIENTS__NOC_MAIL__ADDRESS_")
    True
    """
    parts = [section, *key, *steps]
    name = "SECRET_" + "__".join(re.sub(r"[^A-Za-z0-9]", "_", part).upper() for part in parts)
    if all(re.fullmatch(r"[a-z0-9]+(-[a-z0-9]+)*", part) for part in key):
        return name
    # Other names could collide once they are upper case.
    return f"{name}_{hashlib.sha256(repr(parts).encode()).hexdigest()[:6].upper()}"


def with_references(section: Section, key: Key, data: Data) -> Data:
    """Return a stored object for export: each secret becomes a reference, and unset ones are left out."""
    shown = {name: value for name, value in data.items() if value or not section.is_secret((name,))}
    return _replaced(
        section, shown, None, lambda _, steps, *__: {"env": variable_name(section.name, key, steps)}
    )


def without_secrets(section: Section, data: Data, before: Data | None = None) -> Data:
    """Return an object for a diff. A secret that differs from the one in ``before`` is marked as new."""
    return _replaced(
        section, data, before, lambda _, __, value, old: HIDDEN if before is None or value == old else CHANGED
    )


class Resolver:
    """Replaces the references of one run by their values, and remembers these to keep them out of messages."""

    def __init__(self, bundle: Bundle) -> None:
        self._bundle = bundle
        self._values = set(bundle.secrets.values())
        self.kept: set[str] = set()

    def resolved(self, section: Section, entry: Entry, stored: Data | None) -> Data:
        """Return an entry's data with its secrets in clear.

        An unset variable keeps the stored secret only if an export would name it so. Any other is probably a typo.
        A kept one of ``bound_secrets`` is left out, so that its service can tell it from one that was given again.

        Raises:
            InvalidInputError: a secret is written in the document, or its reference has no value.
        """

        kept_paths: set[FieldPath] = set()

        def value_of(path: FieldPath, steps: Key, reference: Any, old: Any) -> Any:
            if section.takes_plain_secrets and not _is_reference(reference):
                return reference
            field = field_name(path)
            kind, name = _parsed(field, reference)
            value = self._bundle.secrets.get(name) or self._from_host(field, kind, name, entry)
            if not value and old and (kind, name) == ("env", variable_name(section.name, entry.key, steps)):
                if stored is not None and not section.may_keep_secret(path, entry.data, stored):
                    raise InvalidInputError(
                        field, f"must be given again, because its use changes; set {name}"
                    )
                self.kept.add(name)
                kept_paths.add(path)
                value = old
            if not value:
                raise InvalidInputError(field, self._missing(kind, printable(name)))
            self._values.add(str(value))
            return value

        data = _replaced(section, entry.data, stored, value_of)
        omitted = {name for name in section.bound_secrets if (name,) in kept_paths}
        return {name: value for name, value in data.items() if name not in omitted}

    def scrubbed(self, message: str) -> str:
        """Return a message without any secret of this run."""
        for value in sorted(self._values, key=len, reverse=True):
            if len(value) >= _SCRUB_MIN_LENGTH:
                message = message.replace(value, HIDDEN)
        return message

    def _from_host(self, field: str, kind: str, name: str, entry: Entry) -> str:
        if not self._bundle.reads_host:
            return ""
        if kind == "env":
            return os.environ.get(name, "")
        try:
            return read_text(Path(entry.source).parent / name, MAX_SECRET_BYTES).rstrip("\r\n")
        except InvalidInputError as error:
            raise InvalidInputError(field, f"the secret file {error.field} {error.limit}") from None

    def _missing(self, kind: str, name: str) -> str:
        if not self._bundle.reads_host:
            return (
                f"send a value for {name} under `secrets:`; the server's environment and files are not read"
            )
        return (
            f"the environment variable {name} is not set"
            if kind == "env"
            else f"the secret file {name} is empty"
        )


def _is_reference(value: Any) -> bool:
    return isinstance(value, dict) and list(value) in (["env"], ["file"])


def _parsed(field: str, reference: Any) -> tuple[str, str]:
    if _is_reference(reference):
        ((kind, name),) = reference.items()
        if isinstance(name, str) and name and name.isprintable():
            return kind, name
    raise InvalidInputError(field, "is a secret and must be a reference: {env: VARIABLE} or {file: PATH}")


def _replaced(section: Section, data: Data, stored: Data | None, replace: Replace) -> Data:
    """Return an object with each secret that is set replaced. List items meet their stored counterparts by name."""
    if not section.has_secrets:
        return data

    def walk(value: Any, old: Any, path: FieldPath, steps: Key) -> Any:
        if path and value and value is not True and section.is_secret(path):
            return replace(path, steps, value, old)
        if isinstance(value, dict):
            old = old if isinstance(old, dict) else {}
            return {
                name: walk(item, old.get(name), (*path, name), (*steps, name)) for name, item in value.items()
            }
        if isinstance(value, list):
            olds = dict(_named(old)) if isinstance(old, list) else {}
            items = enumerate(_named(value))
            return [
                walk(item, olds.get(name), (*path, index), (*steps, name)) for index, (name, item) in items
            ]
        return value

    replaced: Data = walk(data, stored, (), ())
    return replaced


def _named(items: list[Any]) -> list[tuple[str, Any]]:
    return [
        (str(item.get("name", at) if isinstance(item, dict) else at), item) for at, item in enumerate(items)
    ]

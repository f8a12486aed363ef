"""Reads and validates settings, without Django.

The environment comes first, then ``instance.json`` (what ``nfvportal up`` runs now), then ``settings.json`` (written by
``nfvportal install`` and by the administrator) and ``secrets.json``. In the files, names are in lower case.
"""

import difflib
import json
import os
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeVar

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.text import read_bytes
from nfvportal.common.inputs.values import parse_flag, parse_number, parse_whole
from nfvportal.common.layout import DEFAULT_APPS
from nfvportal.environment.paths import Paths
from nfvportal.environment.setting_checks import CHECKS, Check

if TYPE_CHECKING:
    from nfvportal.common.inputs.documents import Document

T = TypeVar("T")

PATHS: Final = Paths.from_env(os.environ)
SETTINGS_MAX_BYTES: Final = 1_000_000
ENVIRONMENT_ONLY: Final = frozenset({
    "nfv_state_dir", "nfv_run_dir", "nfv_cache_dir", "numba_cache_dir", "xdg_data_home", "xdg_cache_home",
    "host_address", "nfv_system_services", "nfv_check_password",
})  # fmt: skip
# Known although the settings module reads them only if another setting is present.
_CONDITIONAL: Final = frozenset({"oidc_client_id", "oidc_client_secret"})
# JSON has no comments, so keys with these prefixes take their place.
_COMMENT_PREFIXES: Final = ("_", "#", "//")
_APP_SETTINGS_FILE: Final = "app_settings.json"


class SettingError(SystemExit):
    """Stops the start with a message. Ignoring the fault could select the development profile or another database."""


def _read_generated(path: Path) -> dict[str, Any]:
    """Return the object in a file that the portal wrote; empty if the file is missing or unreadable."""
    try:
        content = json.loads(path.read_text())
    except (OSError, ValueError):
        return {}
    return content if isinstance(content, dict) else {}


def _read_settings(path: Path) -> tuple["Document | None", dict[str, str]]:
    """Return a ``settings.json``, and each key as it is written by its lower-case form."""
    if not os.path.lexists(path):  # also for users who cannot enter a server's data directory
        return None, {}
    from nfvportal.common.inputs.documents import (
        read_document,
    )  # slow to import, and many processes have no file

    keys: dict[str, str] = {}
    try:
        document = read_document(read_bytes(path, SETTINGS_MAX_BYTES), str(path), syntax="json")
        if document.value is not None and not isinstance(document.value, dict):
            raise document.error("", "the top level must be an object")
        for key in document.value or {}:
            if (first := keys.setdefault(key.strip().lower(), key)) != key:
                lines = f"{document.line([first])} and {document.line([key])}"
                raise document.error([key], f"is given twice, in lines {lines}")
    except InvalidInputError as error:
        raise SettingError(str(error)) from None
    return document, keys


def read_settings_file(path: Path) -> dict[str, Any]:
    """Return the entries of a ``settings.json``, with keys in lower case; empty if there is no such file.

    Raises:
        SettingError: the file is unreadable or malformed.
    """
    document, keys = _read_settings(path)
    return {name: document.value[key] for name, key in keys.items()} if document else {}


_instance = _read_generated(PATHS.instance)
_secrets = _read_generated(PATHS.secrets)
_document, _keys = _read_settings(PATHS.settings)
_names_read: set[str] = set()


def _given(name: str) -> list[tuple[Any, str]]:
    """Return a setting's value in each source, by precedence, with its position for an error message."""
    key = name.lower()
    _names_read.add(key)
    values = [
        (os.environ.get(name), f"environment variable {name}"),
        (_instance.get(key) or None, f"{PATHS.instance}: {key}"),
    ]
    if _document and key in _keys:
        path, value = [_keys[key]], _document.value[_keys[key]]
        if isinstance(value, float):  # 50.000 is ambiguous, and 1.10 may be text
            value = _document.written(path)
        return [*values, (value, f"{PATHS.settings}: line {_document.line(path)}: {key}")]
    return [*values, (_secrets.get(key), f"{PATHS.secrets}: {key}")]


def _parsed(
    name: str, parse: Callable[[Any], T | None], empty: Collection[object] = (None, "", [])
) -> T | None:
    """Return the first value that is not empty, parsed; ``None`` if there is none."""
    for value, position in _given(name):
        if value not in empty:
            try:
                return parse(value)
            except InvalidInputError as error:
                raise SettingError(f"{position}: {error.limit}") from None
    return None


def setting(name: str, default: str = "", check: Check | None = None) -> str:
    """Return a setting as text. A JSON list becomes comma-separated text, and an object in ``*_OPTIONS`` JSON text.

    Raises:
        SettingError: the value fails its check: that in ``setting_checks``, or else ``check``.
    """

    def parse(value: Any) -> str | None:
        if value is False or value == {}:
            return check("") if check else None
        if isinstance(value, dict) and name.endswith("_OPTIONS"):
            return json.dumps(value)
        items = value if isinstance(value, list) else [value]
        if any(item is None or isinstance(item, bool | list | dict) for item in items):
            raise InvalidInputError("", "must be text in double quotes, or a list of such texts")
        return CHECKS.get(name, check or str)(",".join(map(str, items)))

    # [] and false may be meant as "none", so an app's check sees them, as empty text.
    return (_parsed(name, parse, empty=(None, "")) if check else _parsed(name, parse)) or default


def listed_apps() -> tuple[str, ...]:
    """Return the apps that the setting ``NFV_APPS`` enables."""
    listed = setting("NFV_APPS").replace(",", " ").lower().split()
    return tuple(dict.fromkeys(listed)) or DEFAULT_APPS


def flag(name: str, default: bool) -> bool:
    """Return a setting that is on or off.

    Raises:
        SettingError: the value is neither.
    """
    value = _parsed(name, lambda value: parse_flag("", value))
    return default if value is None else value


def number(name: str, default: int | float) -> int | float:
    """Return a setting that is a number of its default's type.

    Raises:
        SettingError: the value is not such a number, or is a negative size.
    """

    def parse(value: Any) -> int | float:
        if isinstance(default, float):
            return parse_number("", value, decimal_mark=".")
        if (whole := parse_whole("", value)) < 0 and name.endswith("_BYTES"):
            raise InvalidInputError("", "must not be negative")
        return whole

    value = _parsed(name, parse)
    return default if value is None else value


def reject_unknown(of_plugins: Collection[str], of_installed_apps: Callable[[], Iterable[str]]) -> None:
    """Stop if ``settings.json`` has a key that no code has read. Call it after all settings have been read.

    A removed app can no longer declare its settings, so the data directory records those that the file has used.

    Args:
        of_plugins: the settings of the enabled third-party apps.
        of_installed_apps: returns the settings of all installed apps; called only if needed, as it imports them.

    Raises:
        SettingError: one line per unknown key.
    """
    if _document is None:
        return
    record = PATHS.state / _APP_SETTINGS_FILE
    recorded = set(_read_generated(record).get("names", ()))
    known, of_apps = _names_read | _CONDITIONAL | recorded, {name.lower() for name in of_plugins}
    unknown = [name for name in _keys if name not in known and not name.startswith(_COMMENT_PREFIXES)]
    if unknown:
        of_apps |= {name.lower() for name in of_installed_apps()}
    if used := (of_apps & _keys.keys()) - recorded:
        with suppress(OSError):  # a read-only directory must not stop the start
            fresh = record.with_suffix(f".{os.getpid()}")
            fresh.write_text(json.dumps({"names": sorted(recorded | used)}))
            fresh.replace(record)
    errors = [
        _document.error([_keys[name]], _why(name, known | of_apps)) for name in unknown if name not in of_apps
    ]
    if errors:
        raise SettingError("\n".join(map(str, errors)))


def _why(name: str, known: Collection[str]) -> str:
    if name in ENVIRONMENT_ONLY:
        return f"cannot be set in this file; use the environment variable {name.upper()}"
    if similar := difflib.get_close_matches(name, known, n=1):
        return f"is not a known setting; did you mean {similar[0]}?"
    return "is not a known setting; remove it, or start its name with _ to make it a comment"

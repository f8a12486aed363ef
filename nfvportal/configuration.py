"""Reads a setting, without Django.

The environment comes first, then ``instance.json`` (what ``nfvportal up`` runs now), then ``settings.json`` (written by
``nfvportal install`` and by the administrator) and ``secrets.json``. In the files, names are in lower case.
"""

import json
import os
from pathlib import Path
from typing import Any, Final

from nfvportal.supervise.paths import Paths

PATHS: Final = Paths.from_env(os.environ)


def _read_json(path: Path, is_edited: bool = False) -> dict[str, Any]:
    """Return a file's JSON object; empty if it is missing or unreadable.

    Raises:
        SystemExit: a file that administrators edit is malformed. Ignoring it would silently select the development
            profile and another database.
    """
    try:
        content = json.loads(path.read_text().rstrip() or "{}")
        if not isinstance(content, dict):
            raise ValueError("the top level must be an object")
    except OSError:
        return {}
    except ValueError as error:
        if is_edited:
            raise SystemExit(f"{path} is not valid JSON: {error}") from None
        return {}
    return content


_instance = _read_json(PATHS.instance)
_stored = _read_json(PATHS.secrets) | _read_json(PATHS.settings, is_edited=True)


def setting(name: str, default: str = "") -> str:
    """Return a setting as text; a JSON list becomes a comma-separated one."""
    key = name.lower()
    value = os.environ.get(name) or _instance.get(key) or _stored.get(key) or default
    return ",".join(map(str, value)) if isinstance(value, list) else str(value)


def flag(name: str, default: bool) -> bool:
    """Return a setting that is on or off."""
    return setting(name, "1" if default else "0").lower() in {"1", "true", "yes", "on"}

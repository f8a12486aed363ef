"""Files that the agent keeps across its lives: readable by their owner only, never half written."""

import hashlib
import json
import os
from functools import partial
from pathlib import Path
from typing import Any

from nfvportal.common.errors import InvalidInputError


def read_json(path: Path, default: Any) -> Any:
    """Return what is in the file, ``default`` when there is none.

    Raises:
        InvalidInputError: the file is damaged.
    """
    try:
        return json.loads(path.read_text())
    except FileNotFoundError:
        return default
    except ValueError as error:
        raise InvalidInputError(str(path), f"must be JSON: {error}") from error


def replace_json(path: Path, content: object) -> None:
    """Replace the file so that a crash leaves the old or the new content.

    Raises:
        OSError: the disk is full, or the folder is not ours.
    """
    replace_text(path, json.dumps(content))  # json.dump would encode in Python, piece by piece


def replace_text(path: Path, text: str, mode: int = 0o600) -> None:
    """Like ``replace_json``, for text."""
    replace_bytes(path, text.encode(), mode)


def replace_bytes(path: Path, content: bytes, mode: int = 0o600) -> None:
    """Like ``replace_json``, for bytes. It never writes through a link that the folder's owner has prepared."""
    temporary = path.with_name(f".{path.name}.new")
    temporary.unlink(missing_ok=True)
    with open(temporary, "xb", opener=partial(os.open, mode=0o600)) as file:
        file.write(content)
        file.flush()
        os.fchmod(file.fileno(), mode)
        os.fsync(file.fileno())
    temporary.replace(path)


def memory_folder(state_dir: Path, purpose: str) -> Path:
    """Return the path of a role's folder that is in memory where possible, and so empty after a boot."""
    state_dir = state_dir.absolute()
    name = f"nfvportal-{purpose}-{hashlib.blake2s(bytes(state_dir), digest_size=4).hexdigest()}"
    return (Path("/run") if os.access("/run", os.W_OK) else state_dir) / name

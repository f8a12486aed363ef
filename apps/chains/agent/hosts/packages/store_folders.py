"""Where a server keeps its copies of stores, so that NFs start with them while the cluster is unreachable."""

import hashlib
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

# Followed by a store's name, the key of the view that holds its ``connection`` and ``folder``.
STORE_VIEW: Final = "store:"


def file_name(text: str) -> str:
    """Return a safe file name for any text."""
    return hashlib.sha256(text.encode()).hexdigest()[:32]


def assign_folders(spec: Mapping[str, Any], parent: Path) -> Mapping[str, Any]:
    """Return a server's spec with a folder for each store, and delete the folders of other stores."""
    unused = set(parent.glob("*"))
    views = {instance: dict(rows) for instance, rows in spec.get("views", {}).items()}
    for rows in views.values():
        for key, row in rows.items():
            if key.startswith(STORE_VIEW):
                unused.discard(folder := parent / file_name(key))
                rows[key] = {"value": {**row.get("value", {}), "folder": str(folder)}}
    for folder in unused:
        shutil.rmtree(folder, ignore_errors=True)
    return {**spec, "views": views} if views else spec

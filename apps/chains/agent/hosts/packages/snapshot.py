"""Copies an installed NF package and inspects the copy, in a child process; see ``probe.run_probe``."""

import hashlib
import importlib.util
import os
import re
import shutil
import sys
import tempfile
from collections.abc import Iterator
from importlib.metadata import EntryPoint
from pathlib import Path
from typing import Any, Final

from apps.chains.agent.hosts.packages.probe import allow_time, serve_probe
from apps.chains.engine.nfs.declaration import class_declaration
from apps.chains.engine.packages.loading import START_WITHIN_S, load_class, package_entry_points
from nfvportal.agent.files import replace_text
from nfvportal.common.errors import InvalidInputError

COPY_WITHIN_S: Final = 120.0


def _files(point: EntryPoint) -> Iterator[tuple[Path, Path]]:
    """Yield each file with its place in the copy. An editable installation lists none, so its package is searched."""
    for file in (point.dist.files if point.dist else None) or ():
        if file.parts[0] != ".." and not file.is_absolute() and not file.parts[0].endswith("-info"):
            yield Path(str(file.locate())), Path(file)
    if found := importlib.util.find_spec(top := point.module.partition(".")[0]):
        for folder in map(Path, found.submodule_search_locations or ()):
            yield from ((path, top / path.relative_to(folder)) for path in folder.rglob("*"))
        if found.origin and not found.submodule_search_locations:
            yield Path(found.origin), Path(Path(found.origin).name)


def _copy(point: EntryPoint, parent: Path) -> Path:
    """Return a folder for ``sys.path`` that is named after its content."""
    assert point.dist is not None
    files = {
        place: path for path, place in _files(point) if path.is_file() and "__pycache__" not in place.parts
    }
    texts = {name: point.dist.read_text(name) or "" for name in ("METADATA", "entry_points.txt")}
    texts["METADATA"] = texts["METADATA"] or point.dist.read_text("PKG-INFO") or ""
    with tempfile.TemporaryDirectory(dir=parent) as scratch:
        draft, digest = Path(scratch, "draft"), hashlib.sha256(repr(texts).encode())
        info = draft / f"{re.sub(r'[-_.]+', '_', point.dist.name)}-{point.dist.version}.dist-info"
        info.mkdir(parents=True)
        for name, text in texts.items():
            replace_text(info / name, text)
        for place in sorted(files):
            (draft / place).parent.mkdir(parents=True, exist_ok=True)
            with Path(shutil.copy(files[place], draft / place)).open("rb") as file:
                digest.update(f"{place} {hashlib.file_digest(file, 'sha256').hexdigest()}".encode())
                os.fsync(file.fileno())
        folder = parent / f"{point.name}-{digest.hexdigest()[:16]}"
        if not folder.exists():
            draft.rename(folder)
    return folder


def _snapshot(request: list[str]) -> dict[str, Any]:
    name, parent = request
    if (point := package_entry_points().get(name)) is None or point.dist is None:
        raise InvalidInputError("", f"the NF type {name} is not installed")
    allow_time(COPY_WITHIN_S)
    folder = _copy(point, Path(parent))
    allow_time(START_WITHIN_S)
    sys.path.insert(0, str(folder))
    source = f"{point.dist.name} {point.dist.version}"
    return {"code": str(folder), "source": source, "declaration": class_declaration(name, load_class(name))}


if __name__ == "__main__":
    serve_probe(_snapshot)

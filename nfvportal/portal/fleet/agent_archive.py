"""The agent as one zip file that Python imports from: the core's device code, each app's, and two libraries.

One file with one digest needs no package manager on the device, and an update replaces that file.
"""

import hashlib
import io
import json
import zipfile
from collections.abc import Iterator
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from nfvportal.plugins.discovery import BUNDLED, AppError, device_names, entry_point, manifest_of

_CORE: Final = (
    "nfvportal.agent", "nfvportal.common", "nfvportal.datapath",
    "nfvportal.plugins", "nfvportal.sdk", "websockets", "yaml",
)  # fmt: skip
_SKIPPED: Final = {".pyc", ".so"}  # Python cannot load extension modules from a zip file
_LONG_AGO: Final = (2020, 1, 1, 0, 0, 0)  # equal sources make equal archives


@cache
def agent_archive() -> bytes:
    """Return the archive. Libraries that a role needs, such as numba, must be installed on the device.

    Raises:
        AppError: a manifest's ``agent_modules`` names a module that does not exist.
    """
    manifests = {name: entry_point(name) for name in device_names()}
    modules = [*_CORE, *(module for name in manifests for module in manifest_of(name).agent_modules)]
    files = {name: path for module in modules for name, path in _files(module)}
    for target in manifests.values():
        files |= dict(_files(target.partition(":")[0], is_recursive=False))
    contents = {name: path.read_bytes() for name, path in files.items()}
    contents[f"nfvportal/plugins/{BUNDLED}"] = json.dumps(manifests, sort_keys=True).encode()
    made = io.BytesIO()
    with zipfile.ZipFile(made, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in sorted(contents.items()):
            archive.writestr(zipfile.ZipInfo(name, _LONG_AGO), content, zipfile.ZIP_DEFLATED)
    return made.getvalue()


@cache
def agent_sha256() -> str:
    """Return the digest of the archive, which identifies an agent's version."""
    return hashlib.sha256(agent_archive()).hexdigest()


def _files(module: str, is_recursive: bool = True) -> Iterator[tuple[str, Path]]:
    """Yield archive name and path of a module's files, and of the ``__init__.py`` of each package above it."""
    spec = find_spec(module)
    if spec is None or spec.origin is None:
        raise AppError(f"The agent's archive needs the module {module}, which does not exist.")
    origin, is_package = Path(spec.origin), spec.submodule_search_locations is not None
    root = origin.parents[module.count(".") + is_package]
    paths = origin.parent.rglob("*") if is_package and is_recursive else [origin]
    for path in paths:
        if path.is_file() and path.suffix not in _SKIPPED and "__pycache__" not in path.parts:
            yield path.relative_to(root).as_posix(), path
    if parent := module.rpartition(".")[0]:
        yield from _files(parent, is_recursive=False)

"""The manifests on this device: the shipped ones, and those that its administrator put into the programs folder."""

import contextlib
import os
import stat
from functools import lru_cache
from pathlib import Path
from typing import Final

from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.programs.library import (
    MANIFEST_BYTES_MAX,
    read_installed_manifest,
    read_manifest,
    shipped_manifests,
)
from apps.chains.engine.programs.manifest import Manifest
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.text import read_bytes
from nfvportal.datapath.linux.commands import ProgramMissingError, find_program

DEFAULT_FOLDER: Final = "/etc/nfvportal/programs"
SUFFIXES: Final = (".yaml", ".yml")
# A manifest stays the same object while its content stays the same.
_read_once: Final = lru_cache(maxsize=256)(read_installed_manifest)


def programs_folder() -> Path:
    """Return the folder of installed manifests and their data files."""
    return Path(os.environ.get("NFV_PROGRAMS_FOLDER") or DEFAULT_FOLDER).absolute()


def read_manifest_file(path: Path) -> Manifest:
    """Return the manifest in a file, checked more strictly than an installed one.

    Raises:
        InvalidInputError: the file is unreadable or invalid.
    """
    return read_manifest(read_bytes(path, MANIFEST_BYTES_MAX), path.name)


def device_manifests() -> dict[str, Manifest]:
    """Return all valid manifests by type, whether or not their programs are installed."""
    return _scan()[0]


def manifest_named(nf_type: str, code: str = "") -> Manifest | None:
    """Return the manifest of a type, or the copy at ``code`` that a deployment runs; ``None`` for other NFs."""
    if not code:
        return device_manifests().get(nf_type)
    if (path := Path(code)).suffix.lower() not in SUFFIXES:
        return None
    return _read_once(read_bytes(path, MANIFEST_BYTES_MAX), path.name)[0]


def manifest_errors() -> dict[str, str]:
    """Return why files in the programs folder are ignored, by file name."""
    return _scan()[1]


def manifest_warnings() -> dict[str, str]:
    """Return the faults of manifests that are used despite them, by type."""
    return _scan()[2]


def missing_program(manifest: Manifest) -> str | None:
    """Return a program that the manifest requires and this device lacks."""
    for program in manifest.requires:
        try:
            find_program(program)
        except ProgramMissingError:
            return program
    return None


def is_installed(manifest: Manifest) -> bool:
    """Whether this device has the programs that a manifest requires."""
    return missing_program(manifest) is None


def require_protected(path: Path) -> None:
    """Raise ``InvalidInputError`` if every user of the device could change a file."""
    with contextlib.suppress(FileNotFoundError):  # its reader reports that
        if (path.stat().st_mode | path.parent.stat().st_mode) & stat.S_IWOTH:
            raise InvalidInputError(path.name, "the file and its folder must not be world-writable")


def _scan() -> tuple[dict[str, Manifest], dict[str, str], dict[str, str]]:
    manifests, errors, warnings = dict(shipped_manifests()), {}, {}
    try:
        paths = sorted(programs_folder().glob("[!.]*"))
    except OSError as error:
        return manifests, {programs_folder().name: str(error)}, {}
    for path in paths:
        if path.suffix.lower() not in SUFFIXES:
            continue
        try:
            require_protected(path)
            manifest, fault = _read_once(read_bytes(path, MANIFEST_BYTES_MAX), path.name)
            slug = manifest.nf_type.slug
            if slug in manifests or slug in CATALOGUE:
                raise InvalidInputError(path.name, f"the type {slug} already exists; choose another name")
            manifests[slug] = manifest
            if fault:
                warnings[slug] = str(fault)
        except (InvalidInputError, OSError) as error:
            errors[path.name] = str(error)
    return manifests, errors, warnings

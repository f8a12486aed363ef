"""The NF types on this machine, and why some cannot run."""

import re
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from importlib.metadata import EntryPoint
from pathlib import Path
from typing import Final

from apps.chains.agent.hosts.confinement import UNCONFINED, confinement_status, needs_files, needs_for
from apps.chains.agent.hosts.packages import probe
from apps.chains.agent.hosts.programs.installed import (
    device_manifests,
    manifest_errors,
    manifest_warnings,
    missing_program,
)
from apps.chains.engine.appliances import APPLIANCES
from apps.chains.engine.nfs.declaration import DECLARATION_MAX, declaration_of
from apps.chains.engine.nfs.registry import MAKERS
from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.engine.packages.loading import package_entry_points
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import ProgramMissingError, find_program
from nfvportal.sdk.nf import Needs

TYPE_NAME: Final = re.compile(r"[a-z0-9][a-z0-9_-]{0,62}")
# All declarations travel in one frame.
DECLARATIONS_MAX: Final = 150_000
RETRY_S: Final = 300.0


@dataclass(frozen=True, slots=True)
class InstalledType:
    """One type.

    Args:
        kind: ``built-in``, ``package`` or ``program``.
        source: the package or manifest, with its version.
        declaration: see ``declaration_of``; empty for shipped types, which the portal knows.
        error: why it cannot run.
        warning: a fault of its manifest, despite which it runs.
        confinement: see ``confinement_status``.
    """

    name: str
    kind: str
    source: str = ""
    declaration: str = ""
    error: str = ""
    confinement: str = ""
    warning: str = ""


class TypeScanner:
    """Lists the types. Packages are inspected again when one is installed or removed, and while one is broken."""

    def __init__(self) -> None:
        self._packages: list[tuple[InstalledType, bool]] = []  # with whether it declares its needs
        self._stamp: list[int] | None = None
        self._retry_at_s = 0.0
        self._once_unconfined: set[str] = set()

    def scan(self) -> list[InstalledType]:
        """Return all types; blocks while packages are imported in child processes."""
        stamp = list(_path_stamps())
        is_retry = any(one.error for one, _ in self._packages) and time.monotonic() > self._retry_at_s
        if stamp != self._stamp or is_retry:
            self._packages = [_package(point) for _, point in sorted(package_entry_points().items())]
            self._stamp, self._retry_at_s = stamp, time.monotonic() + RETRY_S
        built_in = [
            InstalledType(name, "built-in", confinement=confinement_status(Needs()))
            for name in (*MAKERS, *APPLIANCES.values())
        ]
        packages = [
            _with_confinement(replace(one, error=name_error(one.name) or one.error), has_needs=has_needs)
            for one, has_needs in self._packages
        ]
        types = [self._as_running(one) for one in (*built_in, *_programs(), *packages)]
        return list(_within_limits([*types, *_unused_needs(types)]))

    def _as_running(self, found: InstalledType) -> InstalledType:
        """An NF that runs keeps the privileges with which it started."""
        if found.confinement == UNCONFINED:
            self._once_unconfined.add(found.name)
        elif found.confinement and found.name in self._once_unconfined:
            return replace(found, confinement=f"{UNCONFINED} until the agent restarts")
        return found


def name_error(name: str) -> str:
    """Return why a package cannot give its NF this name; empty if it can."""
    if not TYPE_NAME.fullmatch(name):
        return "the name must be 1 to 63 lowercase letters, digits, hyphens and underscores"
    if name in shipped_types() or name in APPLIANCES.values() or name in device_manifests():
        return f"the type {name} already exists; choose another name"
    return ""


def _path_stamps() -> Iterator[int]:
    for folder in sys.path:
        with suppress(OSError):
            yield Path(folder).stat().st_mtime_ns


def _with_confinement(found: InstalledType, *, has_needs: bool) -> InstalledType:
    try:
        needs = needs_for(found.name, Needs() if has_needs else None)
    except InvalidInputError as error:
        return replace(found, error=str(error)[:1000])
    return replace(found, confinement=confinement_status(needs))


def _package(point: EntryPoint) -> tuple[InstalledType, bool]:
    source = f"{point.dist.name} {point.dist.version}" if point.dist else ""
    result = probe.run_probe(probe.__name__, point.name, is_quiet=True)
    has_needs = result.pop("has_needs", False)
    return InstalledType(point.name, "package", source, **result), has_needs


def _programs() -> Iterator[InstalledType]:
    try:
        find_program("nft")
        yield InstalledType("nftables", "program", confinement=confinement_status(Needs()))
    except ProgramMissingError as error:
        yield InstalledType("nftables", "program", error=error.reason)
    warnings = manifest_warnings()
    for name, manifest in device_manifests().items():
        missing = missing_program(manifest)
        found = InstalledType(name, "program", error=f"{missing} is not installed" if missing else "")
        found = replace(found, warning=warnings.get(name, "")[:1000])
        found = _with_confinement(found, has_needs=manifest.needs is not None)
        source = f"{manifest.source} {manifest.version}".strip()
        is_shipped = name in shipped_types()
        yield (
            found
            if is_shipped
            else replace(found, source=source, declaration=declaration_of(manifest.nf_type))
        )
    for file, message in manifest_errors().items():
        yield InstalledType(Path(file).stem, "program", file, error=message[:1000])


def _unused_needs(types: list[InstalledType]) -> Iterator[InstalledType]:
    known = {one.name for one in types} - {*MAKERS, *APPLIANCES.values(), "nftables"}
    for name, path in needs_files().items():
        if name not in known:
            source, error = f"needs/{path.name}", "no package or manifest on this server has this type"
            yield InstalledType(source, "program", source, error=error)


def _within_limits(types: list[InstalledType]) -> Iterator[InstalledType]:
    left = DECLARATIONS_MAX
    for one in types:
        if len(one.declaration) > (limit := min(left, DECLARATION_MAX)):
            yield replace(one, declaration="", error=f"its parameter schema exceeds {limit} characters")
        else:
            left -= len(one.declaration)
            yield one

"""How each kind of NF is confined. A type without ``Needs`` is not, unless the device's administrator adds them."""

import contextlib
import sys
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

from apps.chains.agent.hosts.programs.installed import SUFFIXES, programs_folder, require_protected
from apps.chains.engine.nfs.needs import needs_of
from apps.chains.engine.programs.manifest import Manifest
from nfvportal.common.inputs.documents import flag_or_text, number_or_text, read_document
from nfvportal.common.inputs.text import read_bytes
from nfvportal.datapath.linux.commands import ProgramMissingError, find_program
from nfvportal.datapath.linux.confinement import NETWORK_FILES, Confinement, confinement_gaps, program_paths
from nfvportal.sdk.nf import Needs

NEEDS_FILE_BYTES_MAX: Final = 1 << 16
UNCONFINED: Final = "unconfined"
BUILT_IN: Final = Confinement("chains.built-in", memory_mb=2048)
APPLIANCE: Final = Confinement("chains.appliance", memory_mb=256)
# It runs in a network namespace of its own.
NFTABLES: Final = Confinement("chains.nftables", 1024, ("net_admin",), ("netfilter", "route", "inet"))


def needs_files() -> dict[str, Path]:
    """Return the administrator's files of needs, by type."""
    paths = sorted((programs_folder() / "needs").glob("[!.]*"))
    return {path.stem: path for path in paths if path.suffix.lower() in SUFFIXES}


def needs_for(nf_type: str, declared: Needs | None) -> Needs | None:
    """Return the needs in the administrator's file for a type, or else the declared ones.

    Raises:
        InvalidInputError: that file is not valid.
    """
    if (path := needs_files().get(nf_type)) is None:
        return declared
    require_protected(path)
    content = read_bytes(path, NEEDS_FILE_BYTES_MAX)
    converters = {"memory_mb": number_or_text, "network": flag_or_text}
    document = read_document(content, f"needs/{path.name}", converters=converters)
    with document.locating_errors():
        return needs_of("", {} if document.value is None else document.value)


def confinement_status(needs: Needs | None) -> str:
    """Return how a type runs on this machine, as the portal shows it."""
    if needs is None:
        return UNCONFINED
    return f"partly confined: it {' and '.join(gaps)}" if (gaps := confinement_gaps()) else "confined"


def program_confinement(
    manifest: Manifest, directory: Path, reads: Collection[str] = ()
) -> Confinement | None:
    """Return the confinement of a program, which has its own network namespace. Raises like ``needs_for``."""
    if (needs := needs_for(manifest.nf_type.slug, manifest.needs)) is None:
        return None
    with contextlib.suppress(OSError):  # a folder that is created later would stay unreadable
        programs_folder().mkdir(mode=0o755, parents=True, exist_ok=True)
    return Confinement(
        f"chains.program {directory}",
        needs.memory_mb,
        capabilities=("net_raw",),
        sockets=("packet", "inet", "route"),
        reads=(*needs.reads, *reads, *_program_files(manifest)),
        writes=(str(directory),),
    )


def package_confinement(nf_class: type, needs: Needs, store_folders: Collection[str]) -> Confinement:
    """Return the confinement of a package's NF. All that use stores are one user, because they share the copies."""
    package = sys.modules[nf_class.__module__.partition(".")[0]]  # it may lie outside ``sys.path``
    has_network = needs.network or bool(store_folders)
    return Confinement(
        "chains.stores" if store_folders else f"chains.package {package.__name__}",
        needs.memory_mb,
        sockets=("inet", "route") if has_network else (),
        reads=(*needs.reads, *getattr(package, "__path__", ()), *(NETWORK_FILES if has_network else ())),
        writes=tuple(store_folders),
    )


def _program_files(manifest: Manifest) -> Iterator[str]:
    yield str(programs_folder())
    yield from (str(programs_folder() / path) for paths in manifest.links.values() for path in paths)
    for name in manifest.requires:
        with contextlib.suppress(ProgramMissingError):
            yield from program_paths(find_program(name))

"""New versions of the agent itself: the portal sends an archive, which has two minutes to reach the portal again.

The archive that ran before stays beside it for so long. It comes back when the new one does not connect, or cannot even
start: then the unit of ``service.py`` puts it back.
"""

import asyncio
import hashlib
import os
import sys
from collections.abc import Iterable
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final

import nfvportal
from nfvportal.agent.portal import Portal
from nfvportal.agent.portal_routes import NetworkPath
from nfvportal.agent.service import Service
from nfvportal.agent.signatures import KEYS_FILE, SIGNATURE_MAX_BYTES, keys_in, signature_check, version_check
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import ProgramMissingError, at_normal_priority

PROVE_WITHIN_S: Final = 120.0
MAKE_WITHIN_S: Final = 150.0
MAX_BYTES: Final = 50_000_000


class UpdateRejectedError(InvalidInputError):
    """The pinned keys do not vouch for an update, so trying again does not help."""


def running_archive() -> Path | None:
    """Return the archive that this process runs from; ``None``: it runs from a source tree."""
    archive = getattr(nfvportal.__loader__, "archive", None)
    return Path(archive) if archive else None


@cache
def running_sha256() -> str:
    """Return the digest of the archive as this process found it; empty without one."""
    archive = running_archive()
    return hashlib.sha256(archive.read_bytes()).hexdigest() if archive else ""


def pinned_keys_file() -> Path | None:
    """Return the file of the keys that must sign an update; ``None``: updates need no signature."""
    archive = running_archive()
    return path if archive and os.path.lexists(path := archive.with_name(KEYS_FILE)) else None


async def fetch(portal: Portal, path: NetworkPath | None, sha256: str) -> Path:
    """Load an archive from the portal; it lies beside the running one until ``start_again``.

    Args:
        path: that of the agent's connection, which is known to work.

    Raises:
        InvalidInputError: this agent has no archive, another one came than was promised, or it lacks a signature.
        OSError: the portal does not answer, or the disk is full.
    """
    archive = running_archive()
    if archive is None or path is None:
        raise InvalidInputError("update", "needs an agent installed with an enrolment command")
    content = await portal.download(path, "/join/agent.zip", MAX_BYTES)
    if hashlib.sha256(content).hexdigest() != sha256:
        raise InvalidInputError("update", "does not match the checksum that the portal sent")
    if keys_file := pinned_keys_file():
        signature = await portal.download(path, "/join/agent.zip.sig", SIGNATURE_MAX_BYTES)
        try:
            keys = keys_in(str(keys_file), keys_file.read_text(errors="replace"))
            await asyncio.to_thread(signature_check, content, signature, keys)
            version_check(content)
        except (InvalidInputError, ProgramMissingError) as error:
            raise UpdateRejectedError("", str(error)) from error
    new = _fetched(archive)
    await asyncio.to_thread(_write, new, content)
    return new


async def make_code(archive: Path, modules: Iterable[str]) -> None:
    """Let another version make its machine code while this one works, so that it can begin at once.

    Args:
        modules: each is run from the archive; one that it does not have, or that fails, is left to its start.
    """
    for module in modules:
        environment = {**os.environ, "PYTHONPATH": str(archive)}
        making = await asyncio.create_subprocess_exec(
            *at_normal_priority(sys.executable, "-m", module), env=environment
        )
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(MAKE_WITHIN_S):
                    await making.wait()
        finally:
            if making.returncode is None:
                making.kill()


def prove() -> None:
    """Keep what runs now: it has reached the portal."""
    archive = running_archive()
    if archive is not None:
        _previous(archive).unlink(missing_ok=True)


def before_update() -> Path | None:
    """Return the archive from before an update that did not reach the portal; ``None``: this is none."""
    archive = running_archive()
    previous = _previous(archive) if archive else None
    return previous if previous is not None and previous.exists() else None


def start_again(next_archive: Path) -> None:
    """Become a new process of the same agent from this archive; one that was fetched is on trial.

    Called when nothing of this process runs any more: it could not import from an archive that is not its own.
    """
    archive = running_archive()
    assert archive is not None
    if next_archive == _fetched(archive):
        # A second name, not a copy: that could end half-way on a full disk, and come back in place of a good archive.
        _previous(archive).unlink(missing_ok=True)
        os.link(archive, _previous(archive))
        os.utime(_previous(archive))  # the unit of ``service.py`` counts its two minutes from now
    next_archive.replace(archive)
    if (service := Service(archive.parent)).is_installed:
        with suppress(OSError):  # the unit does it again at the next start
            service.release_guard_if_unknown()
    os.execv(sys.executable, [sys.executable, "-m", "nfvportal.agent", *sys.argv[1:]])  # noqa: S606  # no shell


def _write(path: Path, content: bytes) -> None:
    with path.open("wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())  # or a power cut could leave an empty archive


def _fetched(archive: Path) -> Path:
    return archive.with_suffix(".new")


def _previous(archive: Path) -> Path:
    return archive.with_suffix(".previous")

"""The block lists on a device. Its roles share them, so each version is downloaded and unpacked once.

A version is a folder, named after its digest. Unpacking takes seconds and memory, so it runs as a process of its own:
``python -m nfvportal.agent.lists FOLDER``, with the download as its input.
"""

import asyncio
import gzip
import hashlib
import os
import shutil
import subprocess
import sys
from collections import defaultdict
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from nfvportal.agent.files import read_json, replace_bytes, replace_json, replace_text
from nfvportal.agent.role import DownloadingContext, RoleContext
from nfvportal.common.layout import IMPORT_ROOT
from nfvportal.common.name_lists import EXCEPTION, table_of
from nfvportal.datapath.linux.commands import at_normal_priority

# The files of a version. All but the table have an entry on each line.
NAMES, EXCEPTIONS, TABLE = "names", "exceptions", "table"
PREFIXES: Final = {4: "ipv4", 6: "ipv6"}
DOWNLOAD_BYTES_MAX: Final = 200_000_000
_downloading: Final[defaultdict[Path, asyncio.Lock]] = defaultdict(asyncio.Lock)


class ListStore:
    """The lists of one role, for the event loop's thread. A file names its versions of each, the newest last."""

    def __init__(self, context: RoleContext) -> None:
        self._context, self._folder = context, context.state_dir.absolute().parent / "lists"
        self._record = self._folder / f"{context.state_dir.name}.json"
        self._versions: dict[str, list[str]] = read_json(self._record, {})

    @property
    def folders(self) -> dict[str, Path]:
        """The newest version that the device has of each list."""
        found = {name: self._folder / digests[-1] for name, digests in self._versions.items()}
        return {name: folder for name, folder in found.items() if folder.is_dir()}

    def lacks(self, wanted: Mapping[str, str]) -> list[str]:
        """Return the lists of which ``folders`` has no version, or another one. ``wanted``: name -> digest."""
        held = self.folders
        return [name for name, digest in wanted.items() if held.get(name) != self._folder / digest]

    async def fetch(self, wanted: Mapping[str, str]) -> str:
        """Get the versions that it lacks; return what failed. Such a list keeps the version that it had."""
        problems = []
        for name in self.lacks(wanted):
            folder = self._folder / wanted[name]
            try:
                async with _downloading[folder]:
                    if not folder.is_dir():
                        await self._download(folder)
                    self._remember({**self._versions, name: [*self._versions.get(name, ()), folder.name]})
            except OSError as error:
                effect = "its previous version applies" if name in self.folders else "it does not apply"
                problems.append(f"cannot download the list {name} ({error}), so {effect}")
        return "; ".join(problems)

    def prune(self, wanted: Mapping[str, str]) -> None:
        """Give up the older versions and the other lists, and delete those that no other role has."""
        kept = {name: digests[-1:] for name, digests in self._versions.items() if name in wanted}
        if kept == self._versions:
            return
        self._remember(kept)
        records = (read_json(path, {}) for path in self._folder.glob("*.json"))
        used = {digest for record in records for digests in record.values() for digest in digests}
        for folder in self._folder.iterdir():
            if (
                folder.is_dir()
                and folder.name not in used
                and not _downloading[folder.with_suffix("")].locked()
            ):
                shutil.rmtree(folder, ignore_errors=True)

    def _remember(self, versions: dict[str, list[str]]) -> None:
        replace_json(self._record, versions)
        self._versions = versions

    async def _download(self, folder: Path) -> None:
        if not isinstance(self._context, DownloadingContext):
            raise OSError("this agent has no portal")
        content = await self._context.download(f"/lists/files/{folder.name}", DOWNLOAD_BYTES_MAX)
        process = await asyncio.create_subprocess_exec(
            *at_normal_priority(sys.executable, "-m", __name__, str(folder)),
            stdin=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={**os.environ, "PYTHONPATH": str(IMPORT_ROOT)},
        )
        _, errors = await process.communicate(content)
        if process.returncode:
            raise OSError(
                errors.decode(errors="replace").strip().rpartition("\n")[2] or "unpacking it failed"
            )


def unpack(content: bytes, folder: Path) -> None:
    """Create the folder of a version, whole or not at all. Raises ``OSError``."""
    if hashlib.sha256(content).hexdigest() != folder.name:
        raise OSError("it does not match its checksum")
    lines, draft = gzip.decompress(content).decode().split(), folder.with_suffix(".new")
    prefixes = [line for line in lines if "/" in line]
    names = [line for line in lines if "/" not in line]
    files = {
        NAMES: [line for line in names if not line.startswith(EXCEPTION)],
        EXCEPTIONS: [line.removeprefix(EXCEPTION) for line in names if line.startswith(EXCEPTION)],
        PREFIXES[4]: [line for line in prefixes if ":" not in line],
        PREFIXES[6]: [line for line in prefixes if ":" in line],
    }
    draft.mkdir(mode=0o700, parents=True, exist_ok=True)
    for name, entries in files.items():
        replace_text(draft / name, "".join(f"{entry}\n" for entry in entries))
    replace_bytes(draft / TABLE, table_of(names))
    draft.rename(folder)


if __name__ == "__main__":
    unpack(sys.stdin.buffer.read(), Path(sys.argv[1]))

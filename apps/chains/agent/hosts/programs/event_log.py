"""The log of a program's events, for a log shipper. It never holds up the program."""

import contextlib
from pathlib import Path

from apps.chains.engine.programs.manifest import Log


class EventLog:
    """Appends lines to a file. When that is full, it is renamed to ``NAME.1``, and replaces the one before."""

    def __init__(self, directory: Path, log: Log) -> None:
        self._path, self._log = directory / log.file, log

    def write(self, lines: list[bytes]) -> None:
        """Append the lines that the manifest keeps; they are lost if the disk is full."""
        omit = self._log.omit
        kept = [line for line in lines if line and not (omit and omit.search(line.decode(errors="replace")))]
        if not kept:
            return
        with contextlib.suppress(OSError), self._path.open("ab") as file:
            file.write(b"\n".join(kept) + b"\n")
            if file.tell() >= self._log.size_bytes:
                self._path.replace(f"{self._path}.1")

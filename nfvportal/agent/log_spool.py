"""The queue on disk in which a device's log records wait for its log server.

Any process of any role appends to one file, while the folder exists. The role that has a server owns that folder. It
turns the file into a numbered segment, and deletes a segment once it is delivered.
"""

import contextlib
import json
import shutil
import time
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

RECORDS_PER_S: Final = 1000
MAX_BYTES: Final = 100_000_000
# The kind of a record that only counts others, in ``count``.
LOST: Final = "lost"
Fields = Mapping[str, Any]


class LogSpool:
    """Its methods block. ``state_dir`` is that of a role."""

    def __init__(self, state_dir: Path) -> None:
        self._folder = state_dir.absolute().parent / "log_spool"
        self._newest = self._folder / "newest"
        self._unwritten_count = 0

    def append(self, kind: str, records: Iterable[Fields]) -> None:
        """Add records, unless the device has no log server. Those that a full disk refuses are counted."""
        if not self._folder.is_dir():
            return
        rows = [{"kind": kind, "at_s": time.time(), **each} for each in records]
        lost = [{"kind": LOST, "at_s": time.time(), "count": self._unwritten_count}] * bool(
            self._unwritten_count
        )
        try:
            with self._newest.open("ab", buffering=0) as file:
                # The first line break ends a line that a full disk has cut.
                data = "".join(f"\n{json.dumps(row)}" for row in (*lost, *rows)).encode()
                if file.write(data) == len(data):
                    self._unwritten_count = 0
                    return
        except OSError:
            pass
        self._unwritten_count += sum(map(_count, rows))

    def open(self) -> None:
        """Let the roles append."""
        self._folder.mkdir(mode=0o700, exist_ok=True)

    def remove(self) -> None:
        """Discard all records, and take no more."""
        shutil.rmtree(self._folder, ignore_errors=True)

    def segments(self) -> list[Path]:
        """Return the segments, the oldest first. Above ``MAX_BYTES`` the oldest go, and are counted as lost."""
        segments = sorted(self._folder.glob("*.segment"), key=lambda path: int(path.stem))
        size_bytes = sum(path.stat().st_size for path in segments)
        while size_bytes > MAX_BYTES:
            oldest = segments.pop(0)
            size_bytes -= oldest.stat().st_size
            count = sum(map(_count, records_in(oldest)))
            oldest.unlink()
            self.append(LOST, [{"count": count}])
        return segments

    def cut(self, least_bytes: int = 1) -> None:
        """Make a segment of the newest records. Do not read it at once: a writer may still have it open."""
        with contextlib.suppress(FileNotFoundError):
            if self._newest.stat().st_size >= least_bytes:
                last = max((int(path.stem) for path in self._folder.glob("*.segment")), default=0)
                self._newest.rename(self._folder / f"{last + 1}.segment")


def records_in(segment: Path) -> list[dict[str, Any]]:
    """Return the records of a segment, each with ``kind`` and ``at_s``. A line that was cut counts as lost."""
    records = []
    for line in filter(None, segment.read_bytes().split(b"\n")):
        try:
            records.append(json.loads(line))
        except ValueError:
            records.append({"kind": LOST, "at_s": time.time(), "count": 1})
    return records


def _count(record: Fields) -> int:
    return int(record["count"]) if record["kind"] == LOST else 1

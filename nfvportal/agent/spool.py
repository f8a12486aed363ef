"""The summaries that the portal has not acknowledged: a day of them, in memory and in append-only files.

A file has one frame per line, and is deleted when none of them is pending. A restart may therefore repeat some, which
the portal recognises by their IDs.
"""

import json
import logging
import os
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError

logger = logging.getLogger(__name__)
KEEP_S: Final = 25 * 3600
MAX_BYTES: Final = 32_000_000
FILE_BYTES: Final = 256_000
# Frames in flight. The portal's acknowledgements thereby set the rate after an outage.
WINDOW: Final = 8


class _Entry(NamedTuple):
    id: int
    added_s: float
    text: str


@dataclass(slots=True)
class Spool:
    """Thread-safe. ``wake`` is called when there may be more to send. Beyond the bounds, the oldest are dropped."""

    boot_id: str
    folder: Path
    wake: Callable[[], None] = lambda: None
    dropped_count: int = 0
    _entries: deque[_Entry] = field(default_factory=deque)
    _size_bytes: int = 0
    _last_id: int = 0
    _sent_id: int = 0
    _saved_id: int = 0
    _files: dict[Path, int] = field(default_factory=dict)  # with the ID of its last frame
    _current: Path | None = None
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def __len__(self) -> int:
        return len(self._entries)

    def add(self, role: str, batches: Sequence[Mapping[str, Sequence[object]]]) -> None:
        """Queue batches of samples, as one frame if they fit."""
        frame = {"type": "summary", "boot_id": self.boot_id, "role": role, "batches": batches}
        try:
            with self._lock:
                self._append(self._last_id + 1, wire.encode({**frame, "id": self._last_id + 1}))
        except InvalidInputError as error:
            if len(batches) == 1:
                self.dropped_count += 1
                logger.error("dropped a summary of %s: %s", role, error)
                return
            for batch in batches:
                self.add(role, [batch])
        self.wake()

    def take(self) -> list[wire.Frame]:
        """Return the frames to send now."""
        with self._lock:
            due = [entry for entry in islice(self._entries, WINDOW) if entry.id > self._sent_id]
            self._sent_id = due[-1].id if due else self._sent_id
        return [json.loads(entry.text) for entry in due]

    def acknowledge(self, frame_id: int) -> None:
        """Forget a frame that the portal has committed."""
        with self._lock:
            for entry in [each for each in islice(self._entries, WINDOW) if each.id == frame_id]:
                self._entries.remove(entry)
                self._size_bytes -= len(entry.text)
        if self._entries:
            self.wake()

    def reconnected(self) -> None:
        """Send the pending frames again."""
        self._sent_id = 0

    def restore(self) -> None:
        """Load what an earlier process saved; call it first. A damaged line costs only its own frame."""
        for path in sorted(self.folder.glob("*.jsonl")):
            try:
                lines = path.read_text(errors="replace").splitlines()
            except OSError as error:
                logger.error("could not read %s: %s", path, error)
                continue
            for line in lines:
                try:
                    if (frame_id := wire.decode(line, frozenset({"summary"}))["id"]) > self._last_id:
                        self._append(frame_id, line)
                except InvalidInputError as error:
                    self.dropped_count += 1
                    logger.error("skipped a damaged summary in %s: %s", path, error)
            self._files[path] = self._saved_id = self._last_id

    def flush(self) -> None:
        """Write the frames that are still pending, and delete the files that are done with."""
        with self._lock:
            unsaved = [entry for entry in self._entries if entry.id > self._saved_id]
            first_id = self._entries[0].id if self._entries else self._last_id + 1
        try:
            for path in [path for path, last_id in self._files.items() if last_id < first_id]:
                path.unlink(missing_ok=True)
                del self._files[path]
            if unsaved:
                self._write(unsaved)
        except OSError as error:
            self._current = None  # it may end in half a line
            logger.error("could not save %d summaries: %s", len(unsaved), error)

    def _write(self, entries: Sequence[_Entry]) -> None:
        path, mode = self._current, "a"
        if path is None or path not in self._files or path.stat().st_size > FILE_BYTES:
            self.folder.mkdir(mode=0o700, exist_ok=True)
            path, mode = self.folder / f"{entries[0].id:016d}.jsonl", "w"
        self._current, self._files[path] = path, entries[-1].id
        with path.open(mode) as file:
            file.writelines(f"{entry.text}\n" for entry in entries)
            file.flush()
            os.fsync(file.fileno())
        self._saved_id = entries[-1].id

    def _append(self, frame_id: int, text: str) -> None:
        now_s = time.monotonic()
        self._entries.append(_Entry(frame_id, now_s, text))
        self._last_id, self._size_bytes = frame_id, self._size_bytes + len(text)
        while self._size_bytes > MAX_BYTES or self._entries[0].added_s < now_s - KEEP_S:
            self._size_bytes -= len(self._entries.popleft().text)
            self.dropped_count += 1

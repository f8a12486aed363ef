"""Local views of the portal's queries.

An NF's process tells the forwarder which views it uses, and the role reports them. The portal runs the queries and
puts the results into the server's spec, which the agent keeps on disk. The forwarder copies them to shared memory.
"""

import ctypes
import json
import math
import struct
import time
import zlib
from collections.abc import Callable, Mapping
from typing import Any, Final

from apps.chains.agent.hosts.packages.store_folders import STORE_VIEW
from apps.chains.agent.hosts.packages.stores import DeviceStoreView
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.sdk.nf import ViewResult, ViewSource

VIEWS_MAX: Final = 64
EXPIRE_S, RENEW_S = 60.0, 10.0
BOARD_BYTES: Final = 4 << 20
_HEADER: Final = struct.Struct("=II")  # size and CRC of the JSON that follows
_UNKNOWN: Final = ViewResult()
_TOO_MANY: Final = ViewResult(error=f"an NF has at most {VIEWS_MAX} views at a time")


class ViewBoard:
    """The results of one NF's views. There is no lock: a reader that meets a write keeps what it had."""

    def __init__(self) -> None:
        self._memory = SharedMemory(_HEADER.size + BOARD_BYTES)
        self._header = ctypes.c_uint64.from_address(self._memory.address)
        self._seen = 0
        self._results: dict[str, ViewResult] = {}

    def write(self, views: Mapping[str, Any]) -> None:
        """Replace all results; each has the fields of ``ViewResult``."""
        text = json.dumps(views).encode()
        if len(text) <= BOARD_BYTES:
            self._memory.write(_HEADER.size, text)
            self._memory.write(0, _HEADER.pack(len(text), zlib.crc32(text)))

    def read(self) -> Mapping[str, ViewResult]:
        """Return all results."""
        if (header := self._header.value) != self._seen:
            size, crc = _HEADER.unpack(struct.pack("=Q", header))
            if zlib.crc32(text := self._memory.read(_HEADER.size, size)) == crc:
                self._results = {key: self._updated(key, row) for key, row in json.loads(text).items()}
                self._seen = header
        return self._results

    def _updated(self, key: str, row: Mapping[str, Any]) -> ViewResult:
        before, value = self._results.get(key, _UNKNOWN).value, row.get("value")
        return ViewResult(before if before == value else value, row.get("at_s"), row.get("error", ""))


class DeviceViews(ViewSource):
    """The views of one NF, in its process.

    Args:
        request: asks the forwarder for a view, until a time of the monotonic clock.
        report: raises the NF's alarm about a store.

    Attributes:
        lifetime_s: of the views that are requested from now on; those of ``setup`` never end.
    """

    def __init__(
        self, board: ViewBoard, request: Callable[[str, float], None], report: Callable[[str], None]
    ) -> None:
        self._board, self._request, self._report = board, request, report
        self.lifetime_s = math.inf
        self._until_s: dict[str, float] = {}

    def subscribe(self, key: str) -> None:
        """Request or renew a view."""
        now_s = time.monotonic()
        if self._until_s.get(key, 0.0) > now_s + EXPIRE_S - RENEW_S:
            return
        if key not in self._until_s and len(self._until_s) >= VIEWS_MAX:
            oldest = min(self._until_s, key=self._until_s.__getitem__)
            if self._until_s[oldest] > now_s:
                return
            del self._until_s[oldest]
        self._until_s[key] = now_s + self.lifetime_s
        self._request(key, self._until_s[key])

    def open_store(self, name: str, prefix: str) -> DeviceStoreView:
        """Start to copy a store, with the credentials that the portal delivers as a view."""

        def settings() -> Mapping[str, Any]:
            return self._board.read().get(STORE_VIEW + name, _UNKNOWN).value or {}

        return DeviceStoreView(name, prefix, settings, self._report)

    def result(self, key: str) -> ViewResult:
        """Return what is known now."""
        self.subscribe(key)
        return self._board.read().get(key) or (_UNKNOWN if key in self._until_s else _TOO_MANY)

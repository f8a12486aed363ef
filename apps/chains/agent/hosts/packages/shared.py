"""State and counters of a package's NF, in memory that outlives its process."""

import ctypes
import marshal
from collections.abc import Mapping
from typing import Final

from nfvportal.datapath.plane.flow_table import SharedFlowTable
from nfvportal.datapath.plane.frame_ring import PACKET_MAX
from nfvportal.datapath.plane.journal import CHANGES_MAX
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.sdk.nf import COUNTERS_MAX
from nfvportal.sdk.nf_state import ENTRIES_MAX, VALUE_BYTES_MAX

# Leaves space for one more entry, and for rewriting the whole packet.
_JOURNAL_LIMIT: Final = CHANGES_MAX - PACKET_MAX // 8 - 512
_SLOTS: Final = COUNTERS_MAX + 16  # the NF's own, and the host's
_NAME_BYTES: Final = 48


class StateTable(SharedFlowTable[bytes]):
    """A table of which one packet may use any number of entries.

    Before the journal would overflow, the changes so far become final.
    """

    def __init__(self, journal: int) -> None:
        super().__init__(ENTRIES_MAX, journal, marshal.dumps, marshal.loads, VALUE_BYTES_MAX + 8)
        self._journalled = ctypes.c_int64.from_address(journal)

    def _key(self, key: bytes) -> int:
        if self._journalled.value > _JOURNAL_LIMIT:
            self._journalled.value = 0
        return super()._key(key)


class SharedCounters:
    """Named counters that the NF's process adds to, and the forwarder reads."""

    def __init__(self) -> None:
        self._memory = SharedMemory(_SLOTS * (8 + _NAME_BYTES))
        self._values = (ctypes.c_uint64 * _SLOTS).from_address(self._memory.address + _SLOTS * _NAME_BYTES)
        self._slots: dict[str, int] = {}

    def add(self, amounts: Mapping[str, int]) -> None:
        """Add to counters; those that find no free slot are ignored."""
        for name, amount in amounts.items():
            if (slot := self._slots.get(name)) is None:
                names = list(filter(None, self._names()))
                slot = names.index(name) if name in names else len(names)
                if slot == _SLOTS:
                    continue
                self._memory.write(slot * _NAME_BYTES, name.encode()[:_NAME_BYTES])
                self._slots[name] = slot
            self._values[slot] += amount

    def read(self) -> dict[str, int]:
        """Return all counters."""
        # On Arm, a new name may be seen before the one in the slot before it.
        return {name: value for name, value in zip(self._names(), self._values, strict=True) if name}

    def _names(self) -> list[str]:
        names = (self._memory.read(slot * _NAME_BYTES, _NAME_BYTES).rstrip(b"\0") for slot in range(_SLOTS))
        return [name.decode(errors="replace") for name in names]

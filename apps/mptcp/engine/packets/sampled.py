"""Decodes what a sensor sampled. Its kernel is standalone, so a sensor's process does not import numba.

The input is pcap records without a file header: IP packets, times in nanoseconds, and this machine's byte order.
"""

import ctypes
import sys
from typing import Any, Final

import numpy as np

from apps.mptcp.engine.packets import counts as why
from apps.mptcp.engine.packets.capture_blocks import word
from apps.mptcp.engine.packets.ip_and_tcp import read_frame
from apps.mptcp.engine.packets.link_layers import RAW
from apps.mptcp.engine.packets.records import RECORD, PacketRecords
from nfvportal.datapath.plane.jit.kernels import compiled

_HEADER_BYTES: Final = 16
_IS_LITTLE: Final = sys.byteorder == "little"


class _Row(ctypes.Structure):
    """A ``RECORD``: both are aligned as in C."""

    _fields_ = [(name, np.ctypeslib.as_ctypes_type(RECORD[name])) for name in RECORD.names or ()]


@compiled
def read_sampled(
    octets: ctypes.Array[ctypes.c_uint8],
    size: int,
    observer: int,
    rows: ctypes.Array[_Row],
    counts: ctypes.Array[ctypes.c_int64],
) -> int:
    """Read the whole records in the first ``size`` bytes; return how many of ``rows`` they fill."""
    b: Any = octets  # compiled code gets numpy arrays
    counted: Any = counts
    p, found = 0, 0
    while p + _HEADER_BYTES <= size:
        start, captured, row = p + _HEADER_BYTES, word(b, p + 8, _IS_LITTLE), rows[found]
        if start + captured > size:
            break
        if read_frame(b, start, captured, word(b, p + 12, _IS_LITTLE), RAW, row, counted):
            row.at_us = word(b, p, _IS_LITTLE) * 1_000_000 + word(b, p + 4, _IS_LITTLE) // 1000
            row.observer = observer
            found += 1
        p = start + captured
    return found


class SampledDecoder:
    """Decodes the records of a packet ring.

    Args:
        observer: the observation point that all rows name.
        size_max_bytes: the most that ``decode`` is given at once.
    """

    def __init__(self, observer: int, size_max_bytes: int) -> None:
        self._observer = observer
        # numpy allocates without touching, so only what bursts have used is resident.
        self._octets = np.empty(size_max_bytes, np.uint8)
        self._rows = np.empty(size_max_bytes // _HEADER_BYTES, RECORD)
        self._counts = np.zeros(why.COUNT_KINDS, np.int64)
        self._c_octets = (ctypes.c_uint8 * len(self._octets)).from_buffer(self._octets.data)
        self._c_rows = (_Row * len(self._rows)).from_buffer(self._rows.data)
        self._c_counts = (ctypes.c_int64 * len(self._counts)).from_buffer(self._counts.data)

    @property
    def malformed_count(self) -> int:
        """Broken packets and options so far."""
        return int(self._counts[why.BAD_LINK : why.LINK_UNKNOWN].sum())

    def decode(self, records: bytes) -> PacketRecords:
        """Return the rows of whole records, in their order."""
        self._octets[: len(records)] = np.frombuffer(records, np.uint8)
        found = read_sampled(self._c_octets, len(records), self._observer, self._c_rows, self._c_counts)
        return PacketRecords(self._rows[:found].copy())

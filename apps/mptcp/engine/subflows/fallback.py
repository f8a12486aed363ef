"""When a subflow goes on as plain TCP, and why (RFC 8684 section 3.7)."""

from typing import Any, Final

import numpy as np

from apps.mptcp.engine.subflows import layout
from nfvportal.datapath.plane.jit.kernels import inlined

# Why, as stored in the record.
PLAIN_ANSWER, MIRRORED_OPTIONS, CHECKSUM, INFINITE_MAPPING, NO_OPTIONS = range(1, 6)
WORDS: Final = {
    PLAIN_ANSWER: "the server responded without Multipath TCP, or a middlebox removed its option",
    MIRRORED_OPTIONS: "a middlebox echoed the client's option",
    CHECKSUM: "a DSS checksum failed: a middlebox changed the payload",
    INFINITE_MAPPING: "the sender switched to an infinite mapping",
    NO_OPTIONS: "after the handshake the options were missing: a middlebox removes them",
}


@inlined
def fall_back(row: Any, why: Any, at_us: Any) -> None:
    """Note that a subflow goes on as plain TCP; the first reason counts."""
    if row.fallback == 0:
        row.fallback = np.uint8(why)
        row.fallback_us = at_us


@inlined
def is_unmapped(row: Any, side: Any, packet: Any) -> bool:
    """Return whether a subflow that opened a connection closes with data sent, and nobody ever mapped any."""
    if (
        row.flags & (layout.OPENED | layout.JOINED) != layout.OPENED
        or row.flags & (layout.ISN_A << side) == 0
    ):
        return False
    is_silent = (
        row.space[0].points <= row.space[0].has_start and row.space[1].points <= row.space[1].has_start
    )
    return bool(is_silent and np.uint32(packet.seq - row.isn[side]) > np.uint32(1))

"""Which addresses belong to the names that classes of traffic are known by, from answers of DNS. No clock, no socket.

All addresses of an answer count for the name that was asked for, through whatever aliases. They count for a day,
whatever their time to live: connections last longer than that. Source: RFC 1035, section 4.
"""

import struct
from collections.abc import Iterable
from typing import Final

KEPT_S: Final = 86_400.0
MAX_ADDRESSES: Final = 128
_HEADER, _RECORD = struct.Struct("!2xHHH4x"), struct.Struct("!HH4xH")
# An answer to a standard query, without an error.
_FLAGS_MASK, _ANSWER = 0xF80F, 0x8000
# Type, class and length of records with addresses.
_ADDRESSES: Final = {(1, 1, 4), (28, 1, 16)}
_POINTER: Final = 0xC0


class NameBook:
    """The newest ``MAX_ADDRESSES`` of each name."""

    def __init__(self) -> None:
        self._heard_s: dict[str, dict[bytes, float]] = {}

    def watch(self, names: Iterable[str]) -> None:
        """Learn of these names and those below them; forget all others."""
        self._heard_s = {name: self._heard_s.get(name, {}) for name in names}

    def hear(self, message: bytes, now_s: float) -> None:
        """Learn from a message; one that is malformed tells nothing. Complexity: O(its length x labels)."""
        try:
            labels, addresses = _answer(message)
        except (IndexError, struct.error):
            return
        for name in {".".join(labels[at:]) for at in range(len(labels))} & self._heard_s.keys():
            known = self._heard_s[name]
            for address in addresses:
                known.pop(address, None)
                known[address] = now_s
                if len(known) > MAX_ADDRESSES:
                    del known[next(iter(known))]

    def addresses(self, name: str, now_s: float) -> list[bytes]:
        """Return the addresses of a name, as packets have them, ascending."""
        return sorted(
            address for address, at_s in self._heard_s.get(name, {}).items() if now_s - at_s < KEPT_S
        )


def _answer(message: bytes) -> tuple[list[str], list[bytes]]:
    """Return the labels of the name that was asked for, and its addresses."""
    flags, question_count, answer_count = _HEADER.unpack_from(message)
    if flags & _FLAGS_MASK != _ANSWER or question_count != 1:
        return [], []
    labels, at = _name(message, _HEADER.size)
    at, addresses = at + 4, []
    for _ in range(answer_count):
        at = _name(message, at)[1]
        *_, size = record = _RECORD.unpack_from(message, at)
        at += _RECORD.size + size
        if record in _ADDRESSES and at <= len(message):
            addresses.append(message[at - size : at])
    return labels, addresses


def _name(message: bytes, at: int) -> tuple[list[str], int]:
    """Return the labels of a name up to a pointer, and where it ends."""
    labels = []
    while 0 < (size := message[at]) < _POINTER:
        labels.append(message[at + 1 : at + 1 + size].lower().decode("latin-1"))
        at += 1 + size
    return labels, at + (2 if size else 1)

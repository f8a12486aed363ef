"""Several frames to one neighbour as one frame: what an interface costs per frame is then shared by a dozen.

    bundle   Ethernet header, ``MARK``, then for each frame its length (two bytes) and the whole frame

A neighbour gets bundles as long as it says that it reads them: by a bundle without frames, once a second.
"""

import struct
from typing import Final

MARK: Final = 0xFFFF0001  # no version of the header that else follows here
HEAD_BYTES: Final = 18
# Longer ones are not read, whatever an interface takes.
JUMBO_BYTES: Final = 9000 + 14
KNOWN_FOR_S: Final = 3.5
_MARK_BYTES: Final = struct.pack("!I", MARK)


def is_bundle(frame: bytes) -> bool:
    """Whether a frame holds others, or says that its sender reads such."""
    return frame[14:HEAD_BYTES] == _MARK_BYTES


def hello(mac: bytes, own_mac: bytes, ether_type: int, size_max: int, version: int = 0) -> bytes:
    """Return the frame that tells a neighbour that we read bundles, up to which length, and our protocol version."""
    return mac + own_mac + struct.pack("!HIHHB", ether_type, MARK, 0, min(size_max, JUMBO_BYTES), version)


def frames_of(bundle: bytes) -> list[bytes]:
    """Return the frames of a bundle.

    >>> frames_of(bytes(14) + _MARK_BYTES + b"\\0\\2ab\\0\\1c")
    [b'ab', b'c']
    """
    frames, at = [], HEAD_BYTES
    while size := int.from_bytes(bundle[at : at + 2], "big"):
        frames.append(bundle[at + 2 : at + 2 + size])
        at += 2 + size
    return frames


class Neighbours:
    """Who reads bundles."""

    def __init__(self) -> None:
        self._heard: dict[bytes, tuple[float, int, int]] = {}

    def hear(self, bundle: bytes, now_s: float) -> bool:
        """Learn from a neighbour's hello; return whether it is a new one."""
        if bundle[HEAD_BYTES : HEAD_BYTES + 2] != bytes(2):
            return False
        is_new = bundle[6:12] not in self._heard
        # An old neighbour sends no version.
        size_max, version = struct.unpack_from("!HB", bundle.ljust(HEAD_BYTES + 5, b"\0"), HEAD_BYTES + 2)
        self._heard[bundle[6:12]] = now_s, size_max, version
        return is_new

    def readers(self, now_s: float) -> dict[bytes, int]:
        """Return who said hello lately, and how long bundles may be."""
        self._heard = {mac: heard for mac, heard in self._heard.items() if now_s < heard[0] + KNOWN_FOR_S}
        return {mac: size_max for mac, (_, size_max, _) in self._heard.items()}

    def with_version(self, least: int) -> set[bytes]:
        """Return the readers that announced at least this protocol version."""
        return {mac for mac, (_, _, version) in self._heard.items() if version >= least}

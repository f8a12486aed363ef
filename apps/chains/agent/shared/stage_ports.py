"""What classifier and server agree on about a stage (``plane/stages``): its ports, and the reports of a row.

The server makes two veth pairs for a stage. The classifier sends into one *outer* end and receives from the other.
A row also tells the classifier how it is, in frames that come out of those ports like its packets.
"""

import json
import re
import zlib
from typing import Final, NamedTuple, Self

from apps.chains.engine.plane.return_path import direction_of
from apps.chains.formats.device_spec import LOCAL_FABRIC_PREFIX, PathSpec, SegmentSpec

# All interfaces of stages.
STAGE_INTERFACE: Final = re.compile(rf"{LOCAL_FABRIC_PREFIX}[0-9a-f]{{8}}[a-z0-9-]{{3}}")
# IEEE 802's local experimental EtherType 1, which every inline program forwards.
_HEADER: Final = bytes.fromhex("020000000002020000000001") + b"\x88\xb5"
_REPORT, BARRIER = _HEADER + b"stage report", _HEADER + b"stage barrier"


def name_for(*identity: object) -> str:
    """Return how the names of a stage's interfaces begin."""
    return f"{LOCAL_FABRIC_PREFIX}{zlib.crc32(repr(identity).encode()):08x}"


def stage_name(path: PathSpec, segment: SegmentSpec) -> str:
    """Return the name of a segment's stage; empty if it is none. An appliance keeps its own across epochs."""
    if not segment.stage:
        return ""
    return name_for(direction_of(path.path)[0], segment.stage, *([path.epoch] if segment.steps else ()))


def outer_ends(name: str) -> tuple[str, str]:
    """Return a stage's LAN port and WAN port."""
    return f"{name}lan", f"{name}wan"


class StageReport(NamedTuple):
    """One direction of a row, since its last report.

    Args:
        problem: why it takes no packets; empty if it does.
        dropped_by: pairs of an NF's index and the packets that it did not pass.
    """

    path: int
    problem: str
    entered: int = 0
    dropped: int = 0
    dropped_by: tuple[tuple[int, int], ...] = ()
    latencies_us: tuple[float, ...] = ()

    def to_frame(self) -> bytes:
        """Return it as a frame."""
        return _REPORT + json.dumps(self).encode()

    @classmethod
    def in_frame(cls, frame: bytes) -> Self | None:
        """Return the report in a frame, if it is one. Only IP packets and barriers enter a row, so none is forged."""
        return cls(*json.loads(frame[len(_REPORT) :])) if frame.startswith(_REPORT) else None

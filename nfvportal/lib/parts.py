"""Desired states that are larger than a frame: split by the portal, joined by the agent."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from nfvportal.lib import wire
from nfvportal.lib.errors import InvalidInputError
from nfvportal.lib.wire import Frame

MAX_SPEC_BYTES: Final = 8 * 1024 * 1024
# Text within JSON: a quotation mark or backslash takes two bytes, everything else one.
PART_CHARACTERS: Final = wire.MAX_FRAME_BYTES // 2 - 256
MAX_PARTS: Final = 2 * MAX_SPEC_BYTES // PART_CHARACTERS


def spec_text(spec: object) -> str:
    """Return a spec as compact ASCII text: so many characters, so many bytes."""
    return json.dumps(spec, separators=(",", ":"), allow_nan=False)


def split_frame(frame: Frame) -> Iterator[Frame]:
    """Yield the frame itself when it fits, else its parts in order."""
    text = spec_text(frame)
    if len(text) <= wire.MAX_FRAME_BYTES:
        yield frame
        return
    starts = range(0, len(text), PART_CHARACTERS)
    for index, start in enumerate(starts):
        part = text[start : start + PART_CHARACTERS]
        yield {"type": "desired_part", "index": index, "count": len(starts), "text": part}


@dataclass(slots=True)
class PartsJoiner:
    """Puts parts together. They come in order, one frame's after the other's; part 0 begins anew.

    >>> joiner = PartsJoiner()
    >>> joiner.add({"index": 0, "count": 2, "text": '{"a":'}), joiner.add({"index": 1, "count": 2, "text": "1}"})
    (None, {'a': 1})
    """

    _texts: list[str] = field(default_factory=list)

    def add(self, part: Frame) -> Frame | None:
        """Return the whole frame with its last part, ``None`` before.

        Raises:
            InvalidInputError: a part is missing, or there are more than ``MAX_PARTS``.
        """
        if part["index"] == 0:
            self._texts = []
        if part["index"] != len(self._texts) or not part["index"] < part["count"] <= MAX_PARTS:
            raise InvalidInputError("index", f"must be {len(self._texts)} of at most {MAX_PARTS} parts")
        self._texts.append(part["text"])
        if len(self._texts) < part["count"]:
            return None
        text, self._texts = "".join(self._texts), []
        try:
            frame = json.loads(text)
        except (ValueError, RecursionError) as error:
            raise InvalidInputError("text", "must be a frame in parts") from error
        if not isinstance(frame, dict):
            raise InvalidInputError("text", "must be a frame in parts")
        return frame

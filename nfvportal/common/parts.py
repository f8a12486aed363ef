"""Large desired states: in parts if they exceed a frame, and as a patch after a change.

| patch | result |
|---|---|
| ``{"value": V}`` | ``V`` |
| ``{"keys": {K: patch}, "removed": [K]}`` | the old object with these changes |
| ``{"items": [[start, stop] or {"value": V}]}`` | a list made of slices of the old one, and of new items |
"""

import hashlib
import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Final

from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.wire import Frame

Patch = dict[str, Any]
UNCHANGED: Final[Patch] = {"keys": {}, "removed": []}
MAX_SPEC_BYTES: Final = 8 * 1024 * 1024
# Text within JSON: a quotation mark or backslash takes two bytes, everything else one.
PART_CHARACTERS: Final = wire.MAX_FRAME_BYTES // 2 - 256
MAX_PARTS: Final = 2 * MAX_SPEC_BYTES // PART_CHARACTERS


def spec_text(spec: object) -> str:
    """Return a spec as compact ASCII text: so many characters, so many bytes."""
    return json.dumps(spec, separators=(",", ":"), allow_nan=False)


def spec_digest(spec: object) -> str:
    """Return a digest of a spec that does not depend on the order of its keys."""
    return hashlib.sha256(json.dumps(spec, sort_keys=True).encode()).hexdigest()[:32]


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


def patch_of(old: Any, new: Any) -> Patch:
    """Return the patch from ``old`` to ``new``. Complexity: linear.

    >>> patch_of(["a", "b", "c"], ["b", "c", "d"])
    {'items': [[1, 3], {'value': 'd'}]}
    """
    # Values are compared as text, because 1, 1.0 and True are equal in Python.
    if isinstance(old, dict) and isinstance(new, dict):
        changed = [
            key for key in new if key not in old or old[key] != new[key] or repr(old[key]) != repr(new[key])
        ]
        return {
            "keys": {key: patch_of(old.get(key), new[key]) for key in changed},
            "removed": sorted(old.keys() - new.keys()),
        }
    if not (isinstance(old, list) and isinstance(new, list)):
        return {"value": new}
    positions = {repr(item): at for at, item in enumerate(old)}
    items: list[Any] = []
    for item in new:
        if (at := positions.get(repr(item))) is None:
            items.append({"value": item})
        elif items and isinstance(items[-1], list) and items[-1][1] == at:
            items[-1][1] += 1
        else:
            items.append([at, at + 1])
    return {"items": items}


def patched(old: Any, patch: Patch) -> Any:
    """Return the new value, which shares its unchanged parts with ``old``."""
    if "value" in patch:
        return patch["value"]
    if "items" in patch:
        runs = (old[slice(*each)] if isinstance(each, list) else [each["value"]] for each in patch["items"])
        return [item for run in runs for item in run]
    kept = {key: value for key, value in old.items() if key not in patch["removed"]}
    return kept | {key: patched(old.get(key), each) for key, each in patch["keys"].items()}

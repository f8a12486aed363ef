"""Frames between agent and portal: JSON text, one object per frame, versioned and limited.

The table ``FRAMES`` is the protocol: every frame type with its fields and what each may hold. Decoding never
raises anything but ``InvalidInputError``, whatever arrives.
"""

import json
import math
from collections.abc import Callable, Mapping
from typing import Any, Final

from nfvportal.common.checks import flag_of, list_of, object_of
from nfvportal.common.errors import InvalidInputError

PROTOCOL: Final = 2
MAX_FRAME_BYTES: Final = 262_144
MAX_SAMPLE_ROWS: Final = 4096
MAX_COLUMNS: Final = 64
MAX_ROLES: Final = 32
MAX_DEPTH: Final = 32
# Both use existing frames, because an older portal ends the session over a frame or field that it does not know.
INTERFACES: Final = "inventory.interfaces"  # the role of ``samples`` that list the device's interfaces
# In the hello's capabilities: name -> whether the kernel has it. Also the role of ``samples`` that bring it later.
KERNEL_SUPPORT: Final = "kernel_support"
# The role of ``samples`` that report why the agent rejects an update; also their key in the device's capabilities.
UPDATE_REJECTED: Final = "update_rejected"
ROLLED_BACK: Final = (
    "A change cut the device off from the portal and was rolled back."  # starts ``applied.error``
)
# The question of an ``ask`` frame. An agent that answers it has a capability of the same name.
EXPLAIN_PACKET: Final = "explain_packet"
PREVIEW_CHANGE: Final = "preview_change"
RUN_TOOL: Final = "run_tool"
# In the hello's capabilities: it changes when the machine boots.
KERNEL_BOOT_ID: Final = "kernel_boot_id"
# A capability in the hello, which the welcome repeats. Only then do both ends use summaries, leases and patches.
SUMMARIES: Final = "summaries"
# A capability in the hello: what the agent has from earlier connections, so that neither end repeats it.
# ``digests`` has the ``spec_digest`` of each role; ``event_id`` is the last event of this boot that was acknowledged.
# An agent that sends it also knows the frame ``resumed``, and the optional fields of a pong.
RESUME: Final = "resume"
# Not a frame, but a message from a session to its websocket: see ``AgentProtocol``.
ANSWER_PINGS: Final = "nfvportal.answer_pings"
# An agent that connects with this header waits for its welcome as long as the portal sends pings.
WAITS_HEADER: Final = "nfvportal-waits"
MAX_BATCHES: Final = 64
TRY_AGAIN_CLOSE: Final = 1013  # the close code of a portal that is busy

_ENCODER: Final = json.JSONEncoder(separators=(",", ":"), allow_nan=False)

Frame = dict[str, Any]
Check = Callable[[str, object], object]


def _text(limit: int, *, empty: bool = False) -> Check:
    def check(field: str, value: object) -> None:
        if not isinstance(value, str) or len(value) > limit or (not value and not empty) or "\x00" in value:
            raise InvalidInputError(
                field, f"must be text of {0 if empty else 1} to {limit} characters without NUL"
            )

    return check


def _number(field: str, value: object) -> None:
    if isinstance(value, bool) or not isinstance(value, int | float) or not math.isfinite(value):
        raise InvalidInputError(field, "must be a finite number")


def _count(field: str, value: object) -> None:
    if isinstance(value, bool) or not isinstance(value, int) or not 0 <= value < 2**53:
        raise InvalidInputError(field, "must be a whole number from 0 to 2^53 - 1")


def _object_or_null(field: str, value: object) -> None:
    if value is not None:
        object_of(field, value)


def _text_or_null(field: str, value: object) -> None:
    if value is not None:
        _text(2000, empty=True)(field, value)


def _roles(field: str, value: object) -> None:
    if not isinstance(value, list) or len(value) > MAX_ROLES:
        raise InvalidInputError(field, f"must be a list of at most {MAX_ROLES} role names")
    for index, role in enumerate(value):
        _text(64)(f"{field}[{index}]", role)


def _columns(field: str, value: object) -> None:
    if not isinstance(value, dict) or not 0 < len(value) <= MAX_COLUMNS:
        raise InvalidInputError(field, f"must be an object of 1 to {MAX_COLUMNS} columns")
    lengths = set()
    for name, column in value.items():
        if not isinstance(column, list) or len(column) > MAX_SAMPLE_ROWS:
            raise InvalidInputError(f"{field}.{name}", f"must be a list of at most {MAX_SAMPLE_ROWS} values")
        lengths.add(len(column))
    if len(lengths) != 1:
        raise InvalidInputError(field, "must all have the same length")


def _batches(field: str, value: object) -> None:
    for index, columns in enumerate(list_of(field, value, 1, MAX_BATCHES)):
        _columns(f"{field}[{index}]", columns)


# Type -> field -> what it may hold. All fields are required but those of ``OPTIONAL``; unknown fields are refused.
FRAMES: Final[Mapping[str, Mapping[str, Check]]] = {
    "hello": {
        "protocol": _count,
        "device": _text(64),
        "version": _text(64),
        "roles": _roles,
        "capabilities": object_of,
        "boot_id": _text(64),
        "held": _roles,
        "at_s": _number,
    },
    # ``spread_s``: over this time the agents spread their next connections, should they all lose this one.
    "welcome": {"heartbeat_s": _number, SUMMARIES: flag_of, "spread_s": _number, "is_overloaded": flag_of},
    # Before the welcome: the portal knows all that the agent has reported, and never took it for offline.
    "resumed": {},
    "refused": {"code": _text(32), "reason": _text(2000)},
    # Without a spec the role is withdrawn: the agent undoes what it made.
    "desired": {"role": _text(64), "revision": _count, "spec": _object_or_null},
    # A desired state that is larger than a frame: its JSON text in parts, see nfvportal.common.parts.
    "desired_part": {"index": _count, "count": _count, "text": _text(MAX_FRAME_BYTES)},
    # The difference from the role's previous desired state, or from the one in the hello; see nfvportal.common.parts.
    "desired_patch": {"role": _text(64), "revision": _count, "patch": object_of},
    "applied": {"role": _text(64), "revision": _count, "ok": flag_of, "error": _text_or_null},
    "event": {
        "id": _count,
        "boot_id": _text(64),
        "role": _text(64),
        "event": _text(64),
        "at_s": _number,
        "data": object_of,
    },
    "ack": {"id": _count},
    # A newer agent lies on the portal; agents from before this frame say that they ignored it.
    "update": {"sha256": _text(64)},
    # Apply the changes again that were rolled back.
    "retry": {},
    # A question, which changes nothing on the device. Its answer repeats the ID, and has either data or an error.
    "ask": {"id": _text(64), "question": _text(64), "data": object_of},
    "answer": {"id": _text(64), "data": _object_or_null, "error": _text_or_null},
    "samples": {"role": _text(64), "columns": _columns},
    # Batches of samples that the agent keeps until they are acknowledged. IDs ascend.
    "summary": {"id": _count, "boot_id": _text(64), "role": _text(64), "batches": _batches},
    "summary_ack": {"id": _count},
    # Send fast samples of one object for some time.
    "lease": {"role": _text(64), "key": _text(128), "duration_s": _number},
    "ping": {"at_s": _number},
    # Until the next pong, an agent pings only every ``heartbeat_s``, and with ``is_overloaded`` holds summaries back.
    "pong": {"at_s": _number, "heartbeat_s": _number, "is_overloaded": flag_of},
}
FROM_AGENT: Final = frozenset({"hello", "applied", "event", "samples", "summary", "answer", "ping", "pong"})
FROM_PORTAL: Final = frozenset(
    {"welcome", "refused", "desired", "desired_part", "ack", "update", "retry", "ask", "ping", "pong"}
    | {"desired_patch", "summary_ack", "lease", "resumed"}
)
# ``held``: roles whose desired state the agent kept from before; ``at_s``: its clock. Since protocol 2.
OPTIONAL: Final[Mapping[str, frozenset[str]]] = {
    "hello": frozenset({"held", "at_s"}),
    "welcome": frozenset({SUMMARIES, "spread_s", "is_overloaded"}),
    "pong": frozenset({"heartbeat_s", "is_overloaded"}),
}


def encode(frame: Mapping[str, object]) -> str:
    """Return a frame as compact JSON text.

    Raises:
        InvalidInputError: the frame is larger than ``MAX_FRAME_BYTES`` or holds what JSON cannot.
    """
    try:
        text = _ENCODER.encode(frame)
    except (TypeError, ValueError, RecursionError) as error:
        raise InvalidInputError("frame", f"must be JSON: {error}") from error
    if len(text) > MAX_FRAME_BYTES:
        raise InvalidInputError("frame", f"must be at most {MAX_FRAME_BYTES} bytes, is {len(text)}")
    return text


def decode(text: str | bytes, allowed: frozenset[str]) -> Frame:
    """Return the frame in ``text``, checked against ``FRAMES``.

    Args:
        text: what arrived.
        allowed: the types this side accepts, ``FROM_AGENT`` or ``FROM_PORTAL``.

    Raises:
        InvalidInputError: naming the field and the limit.
    """
    size_bytes = len(text) if isinstance(text, bytes) else len(text.encode("utf-8", "surrogatepass"))
    if size_bytes > MAX_FRAME_BYTES:
        raise InvalidInputError("frame", f"must be at most {MAX_FRAME_BYTES} bytes, is {size_bytes}")
    try:
        frame = json.loads(text, parse_constant=_refuse_constant)
    except (ValueError, RecursionError) as error:
        raise InvalidInputError("frame", "must be a JSON object") from error
    if not isinstance(frame, dict):
        raise InvalidInputError("frame", "must be a JSON object")
    return check(frame, allowed)


def check(frame: Frame, allowed: frozenset[str]) -> Frame:
    """Return the frame when it keeps the limits of ``FRAMES``.

    Raises:
        InvalidInputError: naming the field and the limit.
    """
    _check_values(frame)
    kind = frame.get("type")
    if not isinstance(kind, str) or kind not in allowed:
        raise InvalidInputError("type", f"must be one of {', '.join(sorted(allowed))}")
    fields = FRAMES[kind]
    if unknown := frame.keys() - fields.keys() - {"type"}:
        raise InvalidInputError(min(unknown)[:64], f"is not a field of {kind}")
    for field, check_field in fields.items():
        if field in frame:
            check_field(field, frame[field])
        elif field not in OPTIONAL.get(kind, ()):
            raise InvalidInputError(field, f"is required in {kind}")
    return frame


def _refuse_constant(name: str) -> float:
    raise ValueError(f"{name} is not JSON")


def _check_values(frame: Frame) -> None:
    """Refuse what Postgres could not store: NUL and lone surrogates in text, and nesting beyond ``MAX_DEPTH``."""
    level: list[object] = [frame]
    for _ in range(MAX_DEPTH + 1):
        below: list[object] = []
        texts = []
        for value in level:
            if isinstance(value, str):
                texts.append(value)
            elif isinstance(value, float):
                if not math.isfinite(value):
                    _number("frame", value)
            elif isinstance(value, dict):
                below += value
                below += value.values()
            elif isinstance(value, list):
                below += value
        text = "".join(texts)
        if "\x00" in text or not _is_unicode(text):
            raise InvalidInputError("frame", "must hold text without NUL and lone surrogates")
        if not (level := below):
            return
    raise InvalidInputError("frame", f"must be nested at most {MAX_DEPTH} deep")


def _is_unicode(value: str) -> bool:
    try:
        value.encode()
    except UnicodeEncodeError:
        return False
    return True

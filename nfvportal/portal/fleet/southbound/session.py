"""Machine of one agent's session, on the portal's side.

=========  ==================================  ==========  ==================================================
state      event                               next        actions
=========  ==================================  ==========  ==================================================
greeting   hello of the token's own device     open        GoOnline, Send welcome, LoadDesired
greeting   hello of a deleted device           open        Send welcome, Send withdrawals of what it holds
greeting   anything else, or silence           closed      Refuse
open       event of an own role                open        StoreEvent (acknowledged by ``committed``)
open       event of a foreign role             open        Ignore, Send ack: it would come again for ever
open       summary of an own role              open        StoreSummary (acknowledged by ``committed``)
open       samples of an own role              open        ForwardSamples
open       samples of the device's interfaces  open        StoreInterfaces
open       samples of what its kernel can do   open        StoreKernelSupport
open       samples that reject an update       open        StoreUpdateRejection
open       applied                             open        StoreApplied
open       answer to a question that is open   open        DeliverAnswer
open       any other answer                    open        Ignore
open       all withdrawn, of a deleted device  closed      Refuse
open       ping                                open        ClockSeen, Send pong
open       broken or oversized frame           closed      Refuse
open       silence of ``SILENT_BEATS`` beats   closed      Close
any        replaced, token rotated             closed      Refuse
closed     anything                            closed      nothing
=========  ==================================  ==========  ==================================================
"""

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any, Final, Literal

from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.parts import UNCHANGED, patch_of, spec_digest, spec_text, split_frame
from nfvportal.common.wire import Frame

HEARTBEAT_S: Final = 5.0
HELLO_WITHIN_S: Final = 5.0
SILENT_BEATS: Final = 3
# What pongs ask of agents: of very many, and while the portal is overloaded.
Pace = Mapping[str, float | bool]
LARGE_FLEET_PACE: Final[Pace] = {"heartbeat_s": 10}
OVERLOADED_PACE: Final[Pace] = {"heartbeat_s": 20, "is_overloaded": True}
MAX_OPEN_QUESTIONS: Final = 64
PATCHED_FROM_BYTES: Final = 8192
SILENT_CLOSE: Final = 4408
DELETED: Final = "the device was deleted from the portal"
WITHDRAWAL: Final = 0  # the revision by which a deleted device is told; all others are larger

RefusalCode = Literal["bad_token", "unknown_device", "bad_version", "malformed", "oversized", "replaced"]
CLOSE_CODES: Final[dict[RefusalCode, int]] = {
    "malformed": 4400,
    "bad_token": 4401,
    "unknown_device": 4404,
    "replaced": 4409,
    "oversized": 4413,
    "bad_version": 4426,
}


class SessionState(StrEnum):
    """Where a session stands."""

    GREETING = "greeting"
    OPEN = "open"
    CLOSED = "closed"


@dataclass(frozen=True, slots=True)
class Identity:
    """Whose token it was.

    Args:
        device: its name in the inventory.
        roles: what the inventory gives it.
        agent_name: how its agent called itself at the first hello with this token; empty before. A device that was
            renamed since keeps its agent; a token that was copied to another device is noticed.
        is_former: the device was deleted: its agent undoes what it was told, and is refused then.
    """

    device: str
    roles: frozenset[str]
    agent_name: str = ""
    is_former: bool = False


@dataclass(frozen=True, slots=True)
class Send:
    """Send a frame."""

    frame: Frame


@dataclass(frozen=True, slots=True)
class Refuse:
    """Log, count and tell the refusal, send it, close."""

    code: RefusalCode
    reason: str

    @property
    def close_code(self) -> int:
        """The websocket close code."""
        return CLOSE_CODES[self.code]

    @property
    def frame(self) -> Frame:
        """The frame that says why."""
        return {"type": "refused", "code": self.code, "reason": self.reason[:2000]}


@dataclass(frozen=True, slots=True)
class Close:
    """Close without a refusal."""

    close_code: int
    reason: str


@dataclass(frozen=True, slots=True)
class GoOnline:
    """The device is here: note what its agent said of itself.

    ``held`` are the roles of which it has a desired state from before: those that went meanwhile must be withdrawn.
    ``event_id`` is its last event that was acknowledged, if it can resume.
    """

    version: str
    boot_id: str
    capabilities: dict[str, Any]
    agent_name: str
    held: tuple[str, ...] = ()
    event_id: int | None = None


@dataclass(frozen=True, slots=True)
class ClockSeen:
    """The device's clock showed ``at_s`` when it sent this."""

    at_s: float


@dataclass(frozen=True, slots=True)
class LoadDesired:
    """Send the device everything it should make true."""


@dataclass(frozen=True, slots=True)
class StoreEvent:
    """Commit an event, then call ``committed``."""

    frame: Frame


@dataclass(frozen=True, slots=True)
class StoreSummary:
    """Commit a summary, then call ``committed``."""

    frame: Frame


@dataclass(frozen=True, slots=True)
class StoreApplied:
    """Note how far the device is."""

    frame: Frame


@dataclass(frozen=True, slots=True)
class ForwardSamples:
    """Hand samples to whoever takes this role's."""

    role: str
    columns: dict[str, list[Any]]


@dataclass(frozen=True, slots=True)
class StoreInterfaces:
    """Update the inventory with the addresses that the device has."""

    columns: dict[str, list[Any]]


@dataclass(frozen=True, slots=True)
class StoreUpdateRejection:
    """Note why the agent does not install the portal's version."""

    columns: dict[str, list[Any]]


@dataclass(frozen=True, slots=True)
class StoreKernelSupport:
    """Add to the device's capabilities what its kernel can do."""

    columns: dict[str, list[Any]]


@dataclass(frozen=True, slots=True)
class DeliverAnswer:
    """Hand an ``answer`` frame to the process that asked."""

    frame: Frame


@dataclass(frozen=True, slots=True)
class Ignore:
    """Count and log something that is valid but not this device's to say."""

    reason: str


@dataclass(frozen=True, slots=True)
class RejectEvent:
    """Audit an event that the device's roles do not allow."""

    event: str
    reason: str


@dataclass(frozen=True, slots=True)
class Seen:
    """The device lives; at most once per heartbeat."""


Action = (
    Send
    | Refuse
    | Close
    | GoOnline
    | LoadDesired
    | StoreEvent
    | StoreSummary
    | RejectEvent
    | StoreApplied
    | ForwardSamples
    | StoreInterfaces
    | StoreKernelSupport
    | StoreUpdateRejection
    | DeliverAnswer
    | Ignore
    | Seen
    | ClockSeen
)
# Samples that every device may send, about itself.
_REPORTS: Final[dict[str, Callable[[dict[str, list[Any]]], Action]]] = {
    wire.INTERFACES: StoreInterfaces,
    wire.KERNEL_SUPPORT: StoreKernelSupport,
    wire.UPDATE_REJECTED: StoreUpdateRejection,
}


class Session:
    """One session of one agent.

    Args:
        identity: whose token came with the connection; ``None`` when it is nobody's.
        now_s: the time of the connection, of any steady clock.
        spread_s: for the welcome.
        pace: returns what to ask of an agent that can slow down.
    """

    def __init__(
        self,
        identity: Identity | None,
        now_s: float,
        spread_s: float = 0.0,
        pace: Callable[[], Pace] = dict,
    ) -> None:
        self._pace, self._can_slow_down = pace, False
        self._heartbeat_s = HEARTBEAT_S
        self._digests: dict[str, object] = {}  # by role, of the specs that the agent came with
        self._spread_s = spread_s
        self._identity = identity
        self._state = SessionState.GREETING
        self._heard_at_s = now_s
        self._seen_at_s = now_s
        self._has_summaries = False
        self._large_specs: dict[str, dict[str, Any]] = {}  # by role, as sent last
        self._undoing: set[str] = set()
        self._questions: deque[str] = deque(maxlen=MAX_OPEN_QUESTIONS)

    @property
    def state(self) -> SessionState:
        """Where the session stands."""
        return self._state

    def start(self) -> tuple[Action, ...]:
        """Decide on the token that came with the connection."""
        if self._identity is None:
            return self._refuse("bad_token", "the token is unknown, or was rotated")
        return ()

    def received(self, text: str | bytes, now_s: float) -> tuple[Action, ...]:
        """Handle one websocket message, whatever it holds."""
        if self._state == SessionState.CLOSED:
            return ()
        self._heard_at_s = now_s
        size_bytes = len(text) if isinstance(text, bytes) else len(text.encode("utf-8", "surrogatepass"))
        if size_bytes > wire.MAX_FRAME_BYTES:
            limit = f"a frame may have at most {wire.MAX_FRAME_BYTES} bytes"
            return self._refuse("oversized", f"{limit}; this one has {size_bytes}")
        if isinstance(text, bytes):
            return self._refuse("malformed", "frames are text, not binary")
        try:
            frame = wire.decode(text, wire.FROM_AGENT)
        except InvalidInputError as error:
            return self._refuse("malformed", str(error))
        if self._state == SessionState.GREETING:
            return self._greet(frame, now_s)
        return self._seen(now_s) + self._handle(frame, now_s)

    def pinged(self, at_s: float, now_s: float) -> Frame:
        """Take a heartbeat of an open session, and return the answer."""
        self._heard_at_s = now_s
        pace = self._pace() if self._can_slow_down else {}
        self._heartbeat_s = pace.get("heartbeat_s", HEARTBEAT_S)
        return {"type": "pong", "at_s": at_s, **pace}

    def answered(self, now_s: float) -> None:
        """Note that what was received is dealt with: the agent had no chance to be heard meanwhile."""
        self._heard_at_s = max(self._heard_at_s, now_s)

    def until_silent_s(self, now_s: float) -> float:
        """Return how long ``tick`` certainly has nothing to do."""
        if self._state != SessionState.OPEN:
            return 0.0
        # At most the usual limit, because the next pong may end a slower heartbeat.
        return min(self._heard_at_s + SILENT_BEATS * self._heartbeat_s - now_s, SILENT_BEATS * HEARTBEAT_S)

    def tick(self, now_s: float) -> tuple[Action, ...]:
        """Notice silence. Call about once a second."""
        silent_s = now_s - self._heard_at_s
        if self._state == SessionState.GREETING and silent_s > HELLO_WITHIN_S:
            return self._refuse("malformed", f"no hello received within {HELLO_WITHIN_S:g} s")
        if self._state == SessionState.OPEN and silent_s > SILENT_BEATS * self._heartbeat_s:
            self._state = SessionState.CLOSED
            return (Close(SILENT_CLOSE, f"no heartbeat for {silent_s:.0f} s"),)
        return ()

    def committed(self, frame_id: int, ack: str = "ack") -> tuple[Action, ...]:
        """Acknowledge an event or a summary that is in the database."""
        if self._state != SessionState.OPEN:
            return ()
        return (Send({"type": ack, "id": frame_id}),)

    def desired(self, states: Sequence[tuple[str, int, dict[str, Any] | None]]) -> tuple[Action, ...]:
        """Send desired states, each ``(role, revision, spec)``; without a spec the role is withdrawn."""
        if self._state != SessionState.OPEN:
            return ()
        frames = [self._desired_frame(role, revision, spec) for role, revision, spec in states]
        return tuple(Send(part) for frame in frames for part in split_frame(frame))

    def _desired_frame(self, role: str, revision: int, spec: dict[str, Any] | None) -> Frame:
        before, digest = self._large_specs.pop(role, None), self._digests.pop(role, None)
        frame = {"role": role, "revision": revision}
        if self._has_summaries and spec and (before or len(spec_text(spec)) >= PATCHED_FROM_BYTES):
            self._large_specs[role] = spec
            if before:
                return {"type": "desired_patch", **frame, "patch": patch_of(before, spec)}
        if spec and digest and digest == spec_digest(spec):
            return {"type": "desired_patch", **frame, "patch": UNCHANGED}
        return {"type": "desired", **frame, "spec": spec}

    def lease(self, role: str, key: str, duration_s: float) -> tuple[Action, ...]:
        """Ask for fast samples. An older agent always sends them."""
        if self._state != SessionState.OPEN or not self._has_summaries:
            return ()
        return (Send({"type": "lease", "role": role, "key": key, "duration_s": duration_s}),)

    def ask(self, question_id: str, question: str, data: dict[str, Any]) -> tuple[Action, ...]:
        """Send a question. Only one answer with its ID is accepted."""
        if self._state != SessionState.OPEN:
            return ()
        self._questions.append(question_id)
        return (Send({"type": "ask", "id": question_id, "question": question, "data": data}),)

    def device_is(self, *, name: str, roles: frozenset[str]) -> None:
        """Take the name and roles that the inventory gives the device now: people change them while it is connected."""
        if self._identity is not None:
            self._identity = replace(self._identity, device=name, roles=roles)

    def replaced(self) -> tuple[Action, ...]:
        """Give way to a newer session of the same device."""
        return self._refuse("replaced", "a newer session of this device took over")

    def token_rotated(self) -> tuple[Action, ...]:
        """End the session: its token is no longer good."""
        return self._refuse("bad_token", "the token was rotated, or the device was deleted")

    def closed(self) -> None:
        """Note that the connection is gone."""
        self._state = SessionState.CLOSED

    def snapshot(self) -> dict[str, Any]:
        """Return the state for logs."""
        device = self._identity.device if self._identity else None
        return {"state": self._state.value, "device": device, "heard_at_s": self._heard_at_s}

    def _refuse(self, code: RefusalCode, reason: str) -> tuple[Action, ...]:
        if self._state == SessionState.CLOSED:
            return ()
        self._state = SessionState.CLOSED
        return (Refuse(code, reason),)

    def _greet(self, frame: Frame, now_s: float) -> tuple[Action, ...]:
        assert self._identity is not None
        if frame["type"] != "hello":
            return self._refuse("malformed", f"the first frame must be hello, not {frame['type']}")
        if frame["protocol"] != wire.PROTOCOL:
            return self._refuse("bad_version", f"this portal supports protocol version {wire.PROTOCOL}")
        if frame["device"] not in (self._identity.device, self._identity.agent_name):
            return self._refuse("unknown_device", "the token belongs to a device with another name")
        self._state = SessionState.OPEN
        self._seen_at_s = now_s
        self._has_summaries = frame["capabilities"].get(wire.SUMMARIES) is True
        features = {wire.SUMMARIES: True, "spread_s": self._spread_s} if self._has_summaries else {}
        welcome = Send({"type": "welcome", "heartbeat_s": HEARTBEAT_S, **features})
        if self._identity.is_former:
            self._undoing = set(frame.get("held", ()))
            withdrawals = self.desired([(role, WITHDRAWAL, None) for role in sorted(self._undoing)])
            return (welcome, *withdrawals) if withdrawals else self._refuse("unknown_device", DELETED)
        capabilities = dict(frame["capabilities"])
        event_id = self._resume(capabilities.pop(wire.RESUME, None))
        # Otherwise the agent would send its summaries before the first pong tells it to wait.
        if self._can_slow_down and self._pace().get("is_overloaded"):
            welcome = Send({**welcome.frame, "is_overloaded": True})
        held = tuple(frame.get("held", ()))
        online = GoOnline(frame["version"], frame["boot_id"], capabilities, frame["device"], held, event_id)
        clock = (ClockSeen(frame["at_s"]),) if "at_s" in frame else ()
        return (*clock, online, welcome, LoadDesired())

    def _resume(self, offer: object) -> int | None:
        """Take what the agent has from earlier connections; return its last acknowledged event."""
        match offer:
            case {"digests": dict(digests), "event_id": int(event_id)}:
                self._can_slow_down, self._digests = True, digests
                return event_id
        return None

    def _handle(self, frame: Frame, now_s: float) -> tuple[Action, ...]:
        kind = frame["type"]
        if kind == "ping":
            return (ClockSeen(frame["at_s"]), Send(self.pinged(frame["at_s"], now_s)))
        if kind == "pong":
            return ()
        if kind == "hello":
            return self._refuse("malformed", "hello may be sent only once")
        if kind == "answer":
            return self._answer(frame)
        role = frame["role"]
        if kind == "applied" and self._undoing:
            return self._undone(frame)
        if kind == "applied":  # also of a role that was taken away: that it is withdrawn
            return (StoreApplied(frame),)
        if kind == "samples" and role in _REPORTS:
            return (_REPORTS[role](frame["columns"]),)
        assert self._identity is not None
        if kind == "event":
            return self._event(frame, self._identity.roles)
        if role not in self._identity.roles:
            ack = self.committed(frame["id"], "summary_ack") if kind == "summary" else ()
            return (Ignore(f"samples of role {role} are not allowed from this device"), *ack)
        return (StoreSummary(frame) if kind == "summary" else ForwardSamples(role, frame["columns"]),)

    def _event(self, frame: Frame, roles: frozenset[str]) -> tuple[Action, ...]:
        """Pass on an event of one of the device's roles, within that role's app. Its owner is checked when stored."""
        role, event = frame["role"], frame["event"]
        if role not in roles:
            reason = f"the device does not have the role {role}"
        elif not event.startswith(role.partition(".")[0] + "."):
            reason = f"the role {role} sends only events of its own app"
        else:
            return (StoreEvent(frame),)
        return (RejectEvent(event, reason), Send({"type": "ack", "id": frame["id"]}))

    def _answer(self, frame: Frame) -> tuple[Action, ...]:
        if frame["id"] not in self._questions:
            return (Ignore("an answer to no open question"),)
        self._questions.remove(frame["id"])
        return (DeliverAnswer(frame),)

    def _undone(self, applied: Frame) -> tuple[Action, ...]:
        """Take the answer of a deleted device; it may still be about what it was told before."""
        if applied["ok"] and applied["revision"] == WITHDRAWAL:
            self._undoing.discard(applied["role"])
        if self._undoing:
            return ()
        return self._refuse("unknown_device", f"{DELETED}; its configuration has been removed")

    def _seen(self, now_s: float) -> tuple[Action, ...]:
        if now_s - self._seen_at_s < HEARTBEAT_S:
            return ()
        self._seen_at_s = now_s
        return (Seen(),)

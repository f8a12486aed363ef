"""What a manifest's ``explain_steps``, ``explain_inspection`` and ``explain_name`` receive and return."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from nfvportal.common.checks import choice_of
from nfvportal.datapath.linux.trace_records import Packet, Trace

STAGES: Final = ("arrival", "policy", "inspection", "classification", "steering", "translation", "queueing")
STEP_VERDICTS: Final = ("pass", "drop", "depends")


@dataclass(frozen=True, slots=True)
class Step:
    """One decision about a packet.

    Args:
        kind: what decides, such as ``rule`` or ``link``.
        subject: its name.
        url: the path of its page in the portal.
        position: orders the kernel's steps. It is an index into the trace's events, or a number between two.
    """

    stage: str
    kind: str
    subject: str
    message: str
    verdict: str = "pass"
    url: str = ""
    position: float = 0

    def __post_init__(self) -> None:
        choice_of("stage", self.stage, STAGES)
        choice_of("verdict", self.verdict, STEP_VERDICTS)


@dataclass(frozen=True, slots=True)
class Explanation:
    """What is known about one packet on one device.

    Args:
        device: the inventory's ``Device``.
        asked: the packet as the user entered it.
        roles: the device's roles that take part.
        facts: role -> what its ``explain`` method returned. It comes from the device, so check it.
        steps: those of the core and of the apps before this one.
        is_restricted: whether the user is restricted to some sites.
        name: the name that the host asks for, if the user gave one.
        reply: the path of the reply to a forwarded packet; older agents have none.
    """

    device: Any
    asked: Packet
    roles: frozenset[str]
    trace: Trace
    facts: Mapping[str, Mapping[str, Any]]
    steps: Sequence[Step] = ()
    is_restricted: bool = False
    reply: Trace | None = None
    name: str = ""

    def position_of(self, *kinds: str) -> int:
        """Return the index of the trace's last event of these kinds; without one, that of its last event."""
        events = self.trace.events
        return max((at for at, event in enumerate(events) if event.kind in kinds), default=len(events) - 1)


@dataclass(frozen=True, slots=True)
class Inspection:
    """What happens to a packet outside the kernel. A step with the verdict ``drop`` ends its path.

    Args:
        packet: as it comes out.
        is_certain: ``False`` if its headers may have been rewritten in an unknown way.
        exit: the interface by which it leaves without entering the kernel at all; ``packet`` then names its arrival.
        reply_steps: what happens to its reply at the same place.
    """

    steps: Sequence[Step]
    packet: Packet
    is_certain: bool = True
    exit: str = ""
    reply_steps: Sequence[Step] = ()


@dataclass(frozen=True, slots=True)
class Resolution:
    """What a device's resolver responds to a host. ``address`` is empty if the name has none, or is refused."""

    step: Step
    address: str = ""

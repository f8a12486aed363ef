"""A repair that was carried out, what agents measured afterwards, and what obstructs a relay. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from enum import StrEnum
from typing import Final

from apps.cluster.engine.repairs import RepairKind
from apps.cluster.engine.values import Pair

RELAY_PORT: Final = 4799


class Outcome(StrEnum):
    """The result of a repair."""

    VERIFYING = "verifying"
    VERIFIED = "verified"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class Attempt:
    """A cluster's last repair. Moments are in epoch seconds.

    Args:
        cut: member -> the peers that it did not reach at the start.
        failed_at_s: kind of repair -> when it last failed, since the last success.
        failed_hubs: members through which a relay has failed since then, the latest last.
    """

    kind: RepairKind
    started_at_s: float
    timeout_s: float
    cut: Mapping[str, Sequence[str]]
    failed_at_s: Mapping[str, float] = field(default_factory=dict)
    failed_hubs: Sequence[str] = ()
    outcome: Outcome = Outcome.VERIFYING
    message: str = "Waiting for the members to confirm that they serve clients."

    @property
    def id(self) -> int:
        """Identifies it in the agents' reports."""
        return int(self.started_at_s * 1000)

    @property
    def started_at(self) -> datetime:
        """When it was requested."""
        return datetime.fromtimestamp(self.started_at_s, UTC)


@dataclass(frozen=True, slots=True)
class RepairReport:
    """What the agent of a member found.

    Args:
        id: of the attempt; 0: none.
        write_error: why the last test write failed; empty: it succeeded; ``None``: none has ended.
        reset_error: why stalled connections could not be reset.
        receives: peer -> whether its VXLAN packets arrive; empty while that is not known.
        forwards: peer -> whether it forwards our packets.
        cannot_relay: what this host lacks for a relay; also reported without an attempt.
    """

    id: int = 0
    write_error: str | None = None
    reset_error: str = ""
    receives: Mapping[str, bool] = field(default_factory=dict)
    forwards: Mapping[str, bool] = field(default_factory=dict)
    cannot_relay: str = ""


def report_from(told: object) -> RepairReport | None:
    """Return the report in a member's status; ``None`` if it is malformed or the agent is too old to send one."""
    match told:
        case {
            "repair": {
                "id": int() as number,
                "write_error": str() | None as write_error,
                "reset_error": str() as reset_error,
                "receives": dict() as receives,
                "forwards": dict() as forwards,
                "cannot_relay": str() as cannot_relay,
            }
        }:
            write_error = write_error and write_error[:300]
            return RepairReport(
                number, write_error, reset_error[:300], receives, forwards, cannot_relay[:300]
            )
    return None


def relay_obstacle(pair: Pair, relays: Mapping[Pair, str], reports: Mapping[str, RepairReport]) -> str:
    """Return the first obstacle between two relayed members, and its remedy; empty if none was found."""
    for start, end in _hops(pair, relays):
        near, far = reports.get(start, RepairReport()), reports.get(end, RepairReport())
        if end not in near.receives or start not in far.receives:
            continue
        if not (near.receives[end] and far.receives[start]):
            if near.receives[end] or far.receives[start]:
                where = f"from {start} to {end}" if near.receives[end] else f"from {end} to {start}"
            else:
                where = f"between {' and '.join(sorted((start, end)))}"
            return f"UDP {RELAY_PORT} is blocked {where}: allow it in the firewalls."
        if end != pair[1] and not near.forwards.get(end):
            return f"Forwarding is blocked on {end}: allow it for the interfaces nfvrelay* in that host's firewall."
    return ""


def _hops(pair: Pair, relays: Mapping[Pair, str]) -> Iterator[Pair]:
    at, end = pair
    visited = {end}
    while at not in visited:
        visited.add(at)
        following = relays.get((at, end), end)
        yield at, following
        at = following

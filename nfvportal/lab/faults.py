"""Faults: what can be done to an emulated link, as values, and what each does to the link's shape."""

from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from typing import Any

from nfvportal.common.checks import choice_of, number_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.lab.topology import LinkShape


@dataclass(frozen=True, slots=True)
class FaultKind:
    """How a kind of fault is asked for: words for people, and the limits of its value if it has one."""

    title: str
    unit: str = ""
    low: float = 0
    high: float = 0

    @property
    def has_value(self) -> bool:
        """Whether this kind needs a value."""
        return bool(self.unit)


FAULT_KINDS: dict[str, FaultKind] = {
    "blackhole": FaultKind("Drop everything, carrier stays up"),
    "blackhole_ab": FaultKind("Drop everything from a to b"),
    "blackhole_ba": FaultKind("Drop everything from b to a"),
    "carrier": FaultKind("Carrier loss at both ends"),
    "flap": FaultKind(
        "Alternate between black hole and normal at this interval", unit="s", low=0.1, high=3_600
    ),
    "loss": FaultKind("Random packet loss", unit="ratio", low=0, high=1),
    "delay": FaultKind("Set the one-way delay", unit="ms", low=0, high=10_000),
    "rate": FaultKind("Set the rate", unit="bit/s", low=8_000, high=10_000_000_000),
}
DURATION_MAX_S = 86_400.0
SEED_MAX = 2**32 - 1


@dataclass(frozen=True, slots=True)
class Fault:
    """One fault on one link. A link has at most one; a new one replaces it.

    Args:
        link: name of the link; ``a~b`` for the way between two hosts.
        kind: a key of ``FAULT_KINDS``.
        value: in the kind's unit; ``None`` for kinds without.
        seed: of the random losses from now on; ``None`` leaves the generator as it is.
        duration_s: the link restores itself after this time; ``None`` = until cleared.
    """

    link: str
    kind: str
    value: float | None = None
    seed: int | None = None
    duration_s: float | None = None

    def as_json(self) -> dict[str, Any]:
        """Return the fault as a JSON object."""
        return asdict(self)


def parse_fault(request: Mapping[str, Any]) -> Fault:
    """Check a fault request.

    Raises:
        InvalidInputError: unknown kind, or a value, seed or duration outside its limits.
    """
    link = request.get("link")
    if not isinstance(link, str):
        raise InvalidInputError("link", "must be the name of a link")
    kind_name = choice_of("kind", request.get("kind"), FAULT_KINDS)
    kind = FAULT_KINDS[kind_name]
    value = _optional(request, "value", kind.low, kind.high) if kind.has_value else None
    if kind.has_value and value is None:
        raise InvalidInputError("value", f"is required: {kind.unit} between {kind.low:g} and {kind.high:g}")
    if not kind.has_value and request.get("value") is not None:
        raise InvalidInputError("value", f"must be left out for {kind_name}")
    seed = _optional(request, "seed", 0, SEED_MAX)
    duration_s = _optional(request, "duration_s", 0.001, DURATION_MAX_S)
    return Fault(link, kind_name, value, None if seed is None else int(seed), duration_s)


def shape_under_fault(shape: LinkShape, fault: Fault | None) -> LinkShape:
    """Return the shape of the link while the fault lasts (black holes and carrier loss leave it as it is)."""
    if fault is None or fault.value is None or fault.kind == "flap":
        return shape
    if fault.kind == "loss":
        return replace(shape, loss_ratio=fault.value)
    if fault.kind == "delay":
        return replace(shape, delay_ms=fault.value)
    if fault.kind == "rate":
        return replace(shape, rate_bps=int(fault.value), trace=None)
    raise AssertionError(fault.kind)


def blocked_directions(fault: Fault | None) -> tuple[bool, bool]:
    """Return whether the fault drops everything (from a to b, from b to a); a flapping one when it is its turn."""
    kind = "" if fault is None else fault.kind
    everything = kind in {"blackhole", "carrier", "flap"}
    return everything or kind == "blackhole_ab", everything or kind == "blackhole_ba"


def _optional(request: Mapping[str, Any], field: str, low: float, high: float) -> float | None:
    value = request.get(field)
    return None if value is None else number_of(field, value, low, high)

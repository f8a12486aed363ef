"""Why two subflows were joined: edges, kept so that an answer explains itself and a false one can be taken back."""

import math
from collections.abc import Sequence
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from apps.mptcp.engine.answers.values import HARD, EvidenceKind
from nfvportal.datapath.plane.jit.kernels import compiled

EDGE: Final = np.dtype(
    [
        ("i", "i4"),  # rows; j is the one it was tested against
        ("j", "i4"),
        ("at_s", "f8"),
        ("false_probability", "f8"),
        ("gap", "f8", (2,)),  # bytes between the two in i's spaces; NaN: not compared
        ("number", "u8"),  # token, key or DSN, by kind
        ("rivals", "f8"),  # how many others the test could have chosen
        ("flip", "u1"),
        ("kind", "u1"),
        ("is_dead", "u1"),
        ("is_inherited", "u1"),  # found through a subflow that is gone
        ("strikes", "u1"),  # sweeps in a row that spoke against it
    ],
    align=True,
)

KINDS: Final = tuple(EvidenceKind)
CODE: Final = {kind: index for index, kind in enumerate(KINDS)}
FIRST_SOFT: Final = min(CODE[kind] for kind in KINDS if kind not in HARD)


@compiled
def mark_soft(edges: Any, count: int, following: Any, is_soft: Any) -> int:
    """Mark the rows of connections that a soft edge holds together; returns how many such edges there are."""
    found = 0
    for k in range(count):
        edge = edges[k]
        if edge.kind < FIRST_SOFT or edge.is_dead != 0:
            continue
        found += 1
        row = edge.i
        while is_soft[row] == 0:
            is_soft[row] = 1
            row = following[row]
    return found


class Edges:
    """All edges of a domain in an array that grows by halves."""

    def __init__(self) -> None:
        self.all: NDArray[Any] = np.zeros(64, EDGE)
        self.count = 0

    def make_room(self, count: int) -> None:
        """See to it that so many more fit."""
        if self.count + count > len(self.all):
            self.all.resize(self.count + max(count, self.count // 2), refcheck=False)

    def add_many(self, count: int) -> NDArray[Any]:
        """Keep some more edges; returns them, all zero, to be filled in."""
        self.make_room(count)
        added = self.all[self.count : self.count + count]
        self.count += count
        added[:] = np.zeros((), EDGE)
        return added

    def soft_rows(self, following: NDArray[np.int32]) -> NDArray[np.uint8] | None:
        """Return by row whether a soft edge holds its connection together; None where there is no such edge."""
        is_soft = np.zeros(len(following), np.uint8)
        return is_soft if mark_soft(self.all, self.count, following, is_soft) else None

    @property
    def kept(self) -> NDArray[Any]:
        """All edges, dead ones too, as a view."""
        return self.all[: self.count]

    def of_connections(self, label: NDArray[np.int64], wanted: list[int]) -> NDArray[np.intp]:
        """Return the indexes of live edges of some connections, given each row's. Complexity: O(edges)."""
        edges = self.kept
        return np.flatnonzero(np.isin(label[edges["i"]], wanted) & (edges["is_dead"] == 0))

    def compact(self) -> None:
        """Drop dead edges."""
        alive = self.kept[self.kept["is_dead"] == 0]
        self.all[: len(alive)] = alive
        self.count = len(alive)


_WORDS: Final = {
    EvidenceKind.TOKEN: "MP_JOIN carries the connection's token {number:08x} ({chance}).",
    EvidenceKind.KEY: "Both subflows carried key {number:016x} ({chance}).",
    EvidenceKind.IDSN: "The first DSN is within {gap} of the one derived from the key ({chance}).",
    EvidenceKind.DATA_FIN: "Both subflows sent DATA_FIN at DSN {number} ({chance}).",
    EvidenceKind.BOTH_SPACES: "DSNs overlap in both directions, within {gap} ({chance}, {others}).",
    EvidenceKind.EQUAL_32: "An idle direction has the same 32-bit DSN ({chance}, {others}).",
    EvidenceKind.ONE_SPACE_64: "64-bit DSNs overlap in one direction, within {gap} ({chance}, {others}).",
    EvidenceKind.ALIGNED_32: "32-bit DSNs of {directions} advance together, within {gap} ({chance}, {others}).",
}


def words(kind: EvidenceKind, number: int, false_probability: float, gap: Sequence[float], rivals: float,
          is_inherited: bool) -> str:  # fmt: skip
    """Return an edge as a sentence that an operator understands."""
    gaps = [one for one in gap if not math.isnan(one)]
    text = _WORDS[kind].format(
        number=number,
        chance=f"false match probability {false_probability:.1e}",
        others=f"other candidates: {rivals:,.0f}",
        gap=_bytes(gaps),
        directions="one direction" if len(gaps) == 1 else "both directions",
    )
    return text + " Inherited from an expired subflow." * is_inherited


def _bytes(gaps: list[float]) -> str:
    if not gaps:
        return "an unknown gap"
    most = max(gaps)
    return (
        f"{most / 1e6:.1f} MB" if most >= 1e6 else f"{most / 1e3:.1f} kB" if most >= 1e3 else f"{most:.0f} B"
    )

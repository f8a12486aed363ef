"""Operator tables: one flat form of a plan that emulator, differential test and data plane all execute.

A packet carries the id of the operator that is next. Who holds the packet looks the operator up, does it, and hands the
result to the operators after it; where one of them lives on another server, the packet travels there with its id.

    ingress -> nf | mirror -> ... -> merge -> ... -> egress
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from apps.chains.engine.fields import Field
from apps.chains.engine.hybrid import Copy
from nfvportal.common.checks import choice_of, list_of, object_of, text_of, whole_of
from nfvportal.common.errors import InvalidInputError

OPERATORS_MAX = 255
ROUTES_MAX = 8
NEXT_MAX = 32
# Of one step in the kernel, see ``stages``.
BRANCHES_MAX = 6


class OperatorKind(StrEnum):
    """What an operator does."""

    NF = "nf"
    MIRROR = "mirror"
    MERGE = "merge"
    EGRESS = "egress"


@dataclass(frozen=True, slots=True)
class Hop:
    """Where a packet goes next.

    Args:
        operator: id of the next operator.
        branch: which branch of that operator's merge the packet is; 0 elsewhere.
        copy: what travels (only after a mirror).
    """

    operator: int
    branch: int = 0
    copy: Copy = Copy.SHARED


@dataclass(frozen=True, slots=True)
class MergeRule:
    """How the branches of one block become one packet again.

    Args:
        branch_count: branches expected.
        base: branch whose bytes and structure are taken.
        overlays: per field, the branch whose value is the last written in chain order (never ``base``).
        ttl_decrements: to subtract from the TTL of ``base``: decrements made in the other branches.
        writes: per branch, the fields its network functions declare to write; others must be unchanged.
    """

    branch_count: int
    base: int
    overlays: tuple[tuple[Field, int], ...] = ()
    ttl_decrements: int = 0
    writes: tuple[frozenset[Field], ...] = ()


@dataclass(frozen=True, slots=True)
class Operator:
    """One row of the table. Ids start at 1; ``next`` has several hops only after a mirror, none after egress.

    ``route``: of several that run side by side with instances of their own, see ``routes``.
    """

    id: int
    kind: OperatorKind
    server: str
    next: tuple[Hop, ...] = ()
    nf_index: int | None = None
    merge: MergeRule | None = None
    route: int = 0

    def to_json(self) -> dict[str, Any]:
        """Return it as devices get it, without empty fields."""
        row: dict[str, Any] = {
            "id": self.id,
            "kind": self.kind.value,
            "server": self.server,
            "next": [
                {"operator": hop.operator, "branch": hop.branch, "copy": hop.copy.value} for hop in self.next
            ],
        }
        if self.nf_index is not None:
            row["nf_index"] = self.nf_index
        if self.route:
            row["route"] = self.route
        if self.merge is not None:
            rule = self.merge
            row["merge"] = {
                "branch_count": rule.branch_count,
                "base": rule.base,
                "overlays": [[name.value, branch] for name, branch in rule.overlays],
                "ttl_decrements": rule.ttl_decrements,
                "writes": [[name.value for name in Field if name in fields] for fields in rule.writes],
            }
        return row


@dataclass(frozen=True, slots=True)
class OperatorTable:
    """A plan, flattened. ``first`` is the operator that the classifier names in a new packet."""

    first: int
    operators: tuple[Operator, ...]
    by_id: dict[int, Operator] = field(init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "by_id", {operator.id: operator for operator in self.operators})

    @property
    def entries(self) -> list[int]:
        """Return the operator where each route begins."""
        found = {0: self.first}
        for operator in self.operators:
            found.setdefault(operator.route, operator.id)
        return [found[route] for route in sorted(found)]


def operator_table_to_json(table: OperatorTable) -> dict[str, Any]:
    """Return a table as devices get it."""
    return {"first": table.first, "operators": [operator.to_json() for operator in table.operators]}


def operator_table_from_json(data: Mapping[str, Any]) -> OperatorTable:
    """Return the table that a device was given.

    Raises:
        InvalidInputError: a row lacks something, is there twice, or names an operator that is not there.
    """
    rows = list_of("operators", data.get("operators"), 1, OPERATORS_MAX)
    operators = tuple(operator_from_json(f"operators[{index}]", row) for index, row in enumerate(rows))
    return checked_table(whole_of("first", data.get("first"), 1, OPERATORS_MAX), operators)


def checked_table(first: int, operators: tuple[Operator, ...]) -> OperatorTable:
    """Return the table of these rows. Raises ``InvalidInputError`` if they do not fit together."""
    ids = {operator.id for operator in operators}
    if len(ids) != len(operators):
        raise InvalidInputError("operators", "must have ids that differ")
    named = {first} | {hop.operator for operator in operators for hop in operator.next}
    if not named <= ids:
        raise InvalidInputError("operators", f"must include {', '.join(map(str, sorted(named - ids)))}")
    if {operator.route for operator in operators} != set(range(1 + max(one.route for one in operators))):
        raise InvalidInputError("operators", "must have routes from 0 on, without a gap")
    return OperatorTable(first, operators)


def operator_from_json(at: str, data: object) -> Operator:
    """Return one row. Raises ``InvalidInputError``."""
    row = object_of(at, data)
    kind = OperatorKind(choice_of(f"{at}.kind", row.get("kind"), OperatorKind))
    hops = list_of(f"{at}.next", row.get("next", []), 0 if kind == OperatorKind.EGRESS else 1, NEXT_MAX)
    if len(hops) > 1 and kind != OperatorKind.MIRROR:
        raise InvalidInputError(f"{at}.next", "must be one hop; only a mirror has several")
    is_nf, is_merge = kind == OperatorKind.NF, kind == OperatorKind.MERGE
    return Operator(
        id=whole_of(f"{at}.id", row.get("id"), 1, OPERATORS_MAX),
        kind=kind,
        server=text_of(f"{at}.server", row.get("server"), 64, 1),
        next=tuple(_hop(f"{at}.next[{index}]", hop) for index, hop in enumerate(hops)),
        nf_index=whole_of(f"{at}.nf_index", row.get("nf_index"), 0, OPERATORS_MAX) if is_nf else None,
        merge=_merge(f"{at}.merge", row.get("merge")) if is_merge else None,
        route=whole_of(f"{at}.route", row.get("route", 0), 0, ROUTES_MAX - 1),
    )


def _hop(at: str, value: object) -> Hop:
    data = object_of(at, value)
    return Hop(
        whole_of(f"{at}.operator", data.get("operator"), 1, OPERATORS_MAX),
        whole_of(f"{at}.branch", data.get("branch", 0), 0, NEXT_MAX - 1),
        Copy(choice_of(f"{at}.copy", data.get("copy", Copy.SHARED.value), Copy)),
    )


def _merge(at: str, value: object) -> MergeRule:
    data = object_of(at, value)
    count = whole_of(f"{at}.branch_count", data.get("branch_count"), 1, NEXT_MAX)
    overlays = []
    for index, item in enumerate(list_of(f"{at}.overlays", data.get("overlays", []), 0, len(Field))):
        name, branch = list_of(f"{at}.overlays[{index}]", item, 2, 2)
        overlays.append(
            (
                Field(choice_of(f"{at}.overlays[{index}][0]", name, Field)),
                whole_of(f"{at}.overlays[{index}][1]", branch, 0, count - 1),
            )
        )
    writes = list_of(f"{at}.writes", data.get("writes"), count, count)
    return MergeRule(
        branch_count=count,
        base=whole_of(f"{at}.base", data.get("base"), 0, count - 1),
        overlays=tuple(overlays),
        ttl_decrements=whole_of(f"{at}.ttl_decrements", data.get("ttl_decrements", 0), 0, 255),
        writes=tuple(
            frozenset(
                Field(choice_of(f"{at}.writes[{index}]", name, Field))
                for name in list_of(f"{at}.writes[{index}]", names, 0, len(Field))
            )
            for index, names in enumerate(writes)
        ),
    )

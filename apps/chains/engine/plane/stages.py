"""Which NFs of a path the kernel steers packets through, on a machine that is both classifier and server.

A *stage* is a segment that the classifier reaches by two ports of its own, in place of the fabric. It is either one
two-sided appliance, or a row of programs and declared appliances that only pass or drop. The NFs of such a row work in
*steps*: those of one step get their copies at the same time. Flow offload carries packets from each stage to the next.

A path with such a row has two forms. Its operator table stays the reference, and carries traces and whatever comes
while a stage is not ready. The *steered* form is derived from it here.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import groupby, pairwise
from typing import Any

from apps.chains.engine.appliances import IMPLEMENTATIONS
from apps.chains.engine.plane.bulk import is_offloadable, releases_flows
from apps.chains.engine.plane.operators import BRANCHES_MAX, Hop, Operator, OperatorTable

# An NF's settings, as for ``bulk_to_json``, with its ``attachment``.
Settings = Mapping[str, Any]


def is_two_sided_appliance(nf: Settings) -> bool:
    """Whether an NF is a stage by itself."""
    return bool(nf.get("port")) and nf["type"] in IMPLEMENTATIONS


def needs_user_space(nf: Settings) -> str:
    """Return why the kernel can neither steer packets through an NF nor act in its place; empty if it can.

    >>> needs_user_space({"type": "suricata_ips", "attachment": "inline", "params": {"releases_flows": True}})
    'releases flows'
    """
    if is_offloadable(nf) or is_two_sided_appliance(nf):
        return ""
    causes = {
        "is MPTCP-aware": nf.get("reassembly"),
        "releases flows": releases_flows(nf["params"]),
        "is a proxy": nf.get("port"),
        "must see each packet in user space": not nf.get("attachment") and nf["type"] != "nftables",
        "may change packets": nf.get("writes"),
    }
    return next((cause for cause, applies in causes.items() if applies), "")


def is_mirrored(nf: Settings) -> bool:
    """Whether an NF can be part of a row."""
    return not (needs_user_space(nf) or is_offloadable(nf) or nf.get("port"))


def obstacle_of(table: OperatorTable, nfs: Sequence[Settings], local: str) -> tuple[int | None, str]:
    """Return why a chain's packets must pass user space, and the index of the NF that this is about, if any.

    Args:
        table: of its forward direction.
        local: the server that is the classifier's machine.
    """
    for index, nf in enumerate(nfs):
        if cause := needs_user_space(nf):
            return index, cause
    has_row = any(map(is_mirrored, nfs))
    if has_row and len(table.entries) > 1:
        return None, "the chain has several instances"
    remote = [one.nf_index for one in table.operators if one.nf_index is not None and one.server != local]
    remote = [index for index in remote if not is_offloadable(nfs[index])] or (remote if has_row else [])
    return (remote[0], "runs on another machine than the attachment point") if remote else (None, "")


def steps_of(table: OperatorTable, nfs: Sequence[Settings]) -> list[tuple[Operator, ...]]:
    """Return a table's NFs in steps. Those of a block keep the chain's order, unless they can share a step."""
    later: dict[int, set[int]] = {}
    for operator in reversed(table.operators):
        later[operator.id] = {one for hop in operator.next for one in (hop.operator, *later[hop.operator])}

    def may_share(one: Operator, other: Operator) -> bool:
        is_unordered = one.id not in later[other.id] and other.id not in later[one.id]
        return is_unordered and all(is_mirrored(nfs[each.nf_index or 0]) for each in (one, other))

    steps: list[tuple[Operator, ...]] = []
    for part in _parts(table):
        for one in sorted(
            (one for one in part if one.nf_index is not None), key=lambda one: one.nf_index or 0
        ):
            fits = (
                steps and len(steps[-1]) < BRANCHES_MAX and all(may_share(one, other) for other in steps[-1])
            )
            steps.append((*steps.pop(), one) if fits else (one,))
    return steps


def _parts(table: OperatorTable) -> Iterator[list[Operator]]:
    """Yield the operators of each NF or block that all packets pass."""
    part: list[Operator] = []
    open_hops = 1
    for operator in table.operators[:-1]:
        part.append(operator)
        open_hops += len(operator.next) - (operator.merge.branch_count if operator.merge else 1)
        if open_hops == 1:
            yield part
            part = []


def stage_numbers(steps: Sequence[tuple[Operator, ...]], nfs: Sequence[Settings]) -> dict[int, int]:
    """Return the number of each NF's row, by index. ``steps`` are those of the forward direction."""
    numbers: dict[int, int] = {}
    indexes = (one.nf_index or 0 for step in steps for one in step)
    for is_row, group in groupby(indexes, lambda index: is_mirrored(nfs[index])):
        row = list(group) if is_row else []
        numbers |= dict.fromkeys(row, 1 + min(row, default=0))
    return numbers


def in_sequence(steps: Sequence[tuple[Operator, ...]], egress: Operator) -> OperatorTable:
    """Return the table in which these NFs follow each other, with the IDs that they have."""
    operators = [*(one for step in steps for one in step), egress]
    rows = (replace(one, next=(Hop(following.id),)) for one, following in pairwise(operators))
    return OperatorTable(operators[0].id, (*rows, egress))

"""Splits a path at its two-sided NFs, which may end connections and create packets (the SFC proxy of RFC 7665).

    firewall -> egress     appliance -> egress     monitor -> egress

Each *segment* starts and ends at the classifier, and numbers its packets by itself. What comes out of one enters the
next. A two-sided NF is a segment of its own: it turns every packet into a nil, and what leaves its far port reaches the
classifier as a new packet, which that port's number assigns to the following segment.
"""

import json
import zlib
from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import groupby
from types import MappingProxyType
from typing import Any, NamedTuple

from apps.chains.engine.appliances import TWO_SIDED
from apps.chains.engine.chain import NFS_MAX, Chain
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.plane.operators import Hop, Operator, OperatorKind, OperatorTable


class Segment(NamedTuple):
    """Its first operator, its egress, its NFs by index, and the port number if it is a two-sided NF."""

    entry: int
    exit: int
    nf_indexes: tuple[int, ...]
    port: int = 0


def port_numbers(chain: Chain, appliances: Mapping[str, Any]) -> dict[int, int]:
    """Return a number for each two-sided NF, by index. ``appliances``: the instances of each, by name.

    It stays the same for as long as the NF keeps its process. Two processes on the same appliance get different ones,
    or the classifier would take each packet twice while a plan is applied.
    """
    numbers: dict[int, int] = {}
    for index, nf in enumerate(chain.nfs):
        if nf.attachment == TWO_SIDED:
            identity = [
                nf.name,
                nf.type,
                *([nf.params, appliances[nf.name]] if nf.name in appliances else ()),
            ]
            digest = zlib.crc32(json.dumps(identity, sort_keys=True).encode())
            numbers[index] = next(
                one
                for step in range(NFS_MAX)
                if (one := (digest + step) % 65_535 + 1) not in numbers.values()
            )
    return numbers


def split_table(
    table: OperatorTable, ports: Mapping[int, int], stages: Mapping[int, int] = MappingProxyType({})
) -> tuple[OperatorTable, tuple[Segment, ...]]:
    """Return a table with one route, cut around some NFs, and its segments in order; none if nothing is cut.

    Args:
        ports: NF index -> port number, from 1 to 65,535. None of these NFs is in a parallel block.
        stages: NF index -> number of its row, see ``stages``. Each row becomes a segment too.
    """
    if not any(one.nf_index in ports or one.nf_index in stages for one in table.operators):
        return table, ()
    *body, egress = table.operators
    runs, rows, segments = list(_runs(body, ports, stages)), [], []
    for number, (first, *rest) in enumerate(runs, 1):
        end = egress if number == len(runs) else replace(egress, id=egress.id + number)
        if first.kind is OperatorKind.MIRROR and any(
            table.by_id[hop.operator].server != first.server for hop in first.next
        ):
            first = replace(first, server=CLASSIFIER)  # where the packet is now
        *inner, last = first, *rest
        rows += [*inner, replace(last, next=(Hop(end.id),)), end]
        indexes = tuple(one.nf_index for one in (first, *rest) if one.nf_index is not None)
        segments.append(Segment(first.id, end.id, indexes, ports.get(indexes[0], 0)))
    return OperatorTable(table.first, tuple(rows)), tuple(segments)


def _runs(
    operators: list[Operator], ports: Mapping[int, int], stages: Mapping[int, int]
) -> Iterator[list[Operator]]:
    """Yield the operators of each segment. A table lists an operator after all that lead to it."""

    def cut_of(operator: Operator) -> tuple[int, int]:
        index = -1 if operator.nf_index is None else operator.nf_index
        return ports.get(index, 0), stages.get(index, 0)

    return (list(run) for _, run in groupby(operators, cut_of))

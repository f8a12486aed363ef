"""Cuts one direction of a plan into the segments and stages of its ``PathSpec``."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from apps.chains.engine.nfs.network_function import FLOWS_MAX
from apps.chains.engine.plane import stages
from apps.chains.engine.plane.bulk import is_offloadable, long_frame_fields, table_flows
from apps.chains.engine.plane.operators import OperatorTable
from apps.chains.engine.plane.segments import Segment, split_table
from apps.chains.engine.plane.stages import Settings
from apps.chains.formats.device_spec import SegmentSpec, SteeredSpec


class Layout(NamedTuple):
    """``steered_nfs``: the indexes of the NFs that are in a stage."""

    table: OperatorTable
    segments: tuple[SegmentSpec, ...]
    steered: SteeredSpec | None
    steered_nfs: frozenset[int]


def layout_of(table: OperatorTable, forward: OperatorTable, nfs: Sequence[Settings], local: str) -> Layout:
    """Return the layout of a table.

    Args:
        forward: the table of the chain's forward direction, which decides for both.
        nfs: those of the whole chain.
        local: the server that is the classifier's machine; empty for none, and without flow offload.
    """
    ports = {index: nf["port"] for index, nf in enumerate(nfs) if nf.get("port")}
    here = {one.nf_index for one in table.operators if one.server == local}
    appliances = {
        index: ports[index] for index in ports if index in here and stages.is_two_sided_appliance(nfs[index])
    }
    cut, segments = split_table(table, ports)
    specs = tuple(_segment_spec(one, nfs, appliances) for one in segments)
    is_steered = bool(local) and not stages.obstacle_of(forward, nfs, local)[1]
    rows = stages.stage_numbers(stages.steps_of(forward, nfs), nfs) if is_steered else {}
    if here.isdisjoint(rows):
        return Layout(cut, specs, None, frozenset(appliances))
    steps = stages.steps_of(table, nfs)
    sequence, segments = split_table(stages.in_sequence(steps, table.operators[-1]), ports, rows)
    steered = tuple(
        replace(
            _segment_spec(one, nfs, appliances | rows),
            steps=tuple(
                tuple(operator.id for operator in step)
                for step in steps
                if step[0].nf_index in rows.keys() & one.nf_indexes
            ),
        )
        for one in segments
    )
    return Layout(
        cut, specs, SteeredSpec(sequence.first, sequence.operators, steered), frozenset(appliances | rows)
    )


def _segment_spec(segment: Segment, nfs: Sequence[Settings], numbers: Mapping[int, int]) -> SegmentSpec:
    """``numbers``: of the path's stages, by NF index. Without any, no flow is offloaded."""
    met, stage = [nfs[index] for index in segment.nf_indexes], numbers.get(segment.nf_indexes[0], 0)
    is_offloaded = bool(numbers) and all(map(is_offloadable, met))
    return SegmentSpec(
        segment.entry,
        segment.exit,
        segment.port,
        translates=any(nf["type"] in ("nat", "load_balancer") for nf in met),
        stage=stage,
        table_flows=FLOWS_MAX if stage else min(map(table_flows, met)) if is_offloaded else 0,
        **long_frame_fields(met),
    )

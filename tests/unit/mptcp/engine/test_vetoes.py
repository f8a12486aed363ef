"""The veto looks only at connections whose numbers are far apart, and misses none by that."""

from dataclasses import replace

import numpy as np
import pytest

from apps.mptcp.engine.connections.associator import Associator
from apps.mptcp.engine.evidence import movement
from tests.support.mptcp_model import Model, make_world

BASE = Model(connections=60, duration_s=20, has_tokens=False, queue_s=0.4, spread=1.2)


def vetoes(machine: Associator, mark: int) -> list[list[int]]:
    """Return the pairs that a veto keeps apart; ``mark`` of all rows, see ``movement``."""
    domain, found = machine.domain, np.empty((4096, 2), np.int32)
    marks = np.full(domain.table.used, mark, np.uint8)
    count = movement.find_vetoes(domain.siblings, domain.table.used, marks, -1, found)
    pairs: list[list[int]] = found[:count].tolist()
    return pairs


@pytest.mark.parametrize("width", [64, 32])
def test_calm_connections_hold_no_veto(width: int) -> None:
    """Strangers are put together, so that there is something to find."""
    machine = Associator()
    for part in make_world(replace(BASE, width=width)).parts():
        machine.step(part, part.latest_us / 1e6)
        machine.tick(machine.now_s)
    live = machine.domain.table.live_rows().tolist()
    for one, other in zip(live[::7], live[3::7], strict=False):
        machine.domain.groups.unite(one, other, 0)
    everything = vetoes(machine, movement.RESTLESS)
    assert everything
    assert vetoes(machine, movement.SOFT) == everything

"""Every order of events in small clusters.

Both worlds in one (two ticks, two commands, a crash, a loss) have 6 million states: a minute and 1 GB, by hand.
"""

import pytest

from tests.unit.cluster.engine.raft.every_order import EveryOrder
from tests.unit.cluster.engine.raft.random_steps import VARIANTS

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("variant", ["vanilla", "PreVote"])
def test_one_leader_two_commands_a_crash_and_a_lost_message(variant: str) -> None:
    assert EveryOrder(VARIANTS[variant], ticks=1, commands=2, crashes=1, losses=1).run() > 20_000


def test_two_elections_a_command_and_a_crash() -> None:
    assert EveryOrder(VARIANTS["vanilla"], ticks=2, commands=1, crashes=1, losses=0).run() > 100_000

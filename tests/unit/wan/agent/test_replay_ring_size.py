"""A link's ring holds what a retransmission needs, and takes little more memory than that."""

import pytest

from apps.wan.pairs.agent.links.replay_ring import KEEP_S, MIN_BLOCKS, block_count
from nfvportal.datapath.plane.packet_ring import BLOCK_BYTES


@pytest.mark.parametrize("rate_bps", [0, 10**6, 2 * 10**7, 10**8, 5 * 10**8, 10**9])
def test_a_ring_holds_twice_what_is_kept_and_at_most_a_quarter_more(rate_bps: int) -> None:
    needed = int(2 * KEEP_S * rate_bps / 8 / BLOCK_BYTES) + MIN_BLOCKS
    assert needed <= block_count(rate_bps) <= 1.25 * needed

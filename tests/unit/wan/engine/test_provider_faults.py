"""When a peer counts as lost, and how a provider's path MTU is found."""

import random

import pytest

from apps.wan.pairs.engine.reachability import RESTART_S, Reachability, Standing
from apps.wan.uplinks.engine.provider_mtu import ProviderMtu


def standings(hearing, replies=lambda at_s: False, until_s=200):
    """Return the times at which the standing changes."""
    peer, changes = Reachability(), []
    for at_s in (step / 4 for step in range(4 * until_s)):
        before = peer.standing
        if peer.needs_ping and replies(at_s):
            peer.replied_s = at_s
        peer.update(at_s, hearing(at_s), timeout_s=0.5, hold_down_s=60)
        changes += [(at_s, peer.standing)] * (peer.standing != before)
    return changes


def test_a_lost_peer_returns_after_a_hold_down_that_each_failure_restarts():
    found = standings(lambda at_s: not (10 <= at_s < 20 or 30 <= at_s < 40))
    lost, held = Standing.LOST, Standing.HELD
    assert found == [(10.5, lost), (20, held), (30.5, lost), (40, held), (70, Standing.REACHABLE)]


def test_a_peer_that_replies_to_pings_is_lost_only_if_its_agent_stays_away():
    assert standings(lambda at_s: not 10 <= at_s < 40, lambda at_s: True) == []
    assert standings(lambda at_s: at_s < 10, lambda at_s: True) == [(10.5 + RESTART_S, Standing.LOST)]


def limits(path_bytes, passes=lambda: True, until_s=600):
    """Return the limit in each second, and the number of packets."""
    search, found, count = ProviderMtu(), [], 0
    for at_s in range(until_s):
        for size in search.due(at_s, 1500, 5) if at_s >= search.next_s else ():
            count += 1
            if size <= path_bytes(at_s) and passes():
                search.record_reply(size)
        found.append(search.limit_bytes)
    return found, count


@pytest.mark.parametrize(("path_bytes", "limit"), [(1500, 0), (1492, 1492), (1458, 1452), (1280, 1280)])
def test_the_limit_follows_the_path(path_bytes, limit):
    found, _ = limits(lambda at_s: path_bytes if 20 <= at_s < 60 else 1500)
    assert (set(found[:20]), set(found[30:60]), set(found[70:])) == ({0}, {limit}, {0})


def test_packet_loss_rarely_sets_a_limit():
    chance = random.Random(1)
    found, _ = limits(lambda at_s: 1500, lambda: chance.random() > 0.1, 6000)
    assert sum(map(bool, found)) < 0.01 * len(found)


def test_a_target_that_ignores_large_pings_costs_little():
    found, count = limits(lambda at_s: 100)
    assert not any(found)
    assert count < 300

"""A gateway distinguishes a peer whose agent has stopped from one that no longer forwards."""

from tests.bed.network import ip
from tests.bed.offline_wan import link_states, needs_root_and_wireguard, offline_wan
from tests.support.waiting import wait_until

pytestmark = needs_root_and_wireguard


def test_a_peer_without_its_agent_forwards_until_a_link_in_use_fails():
    with offline_wan() as wan:
        wan.configure("local")
        wait_until(lambda: link_states(wan.branch) == {"fiber": "up", "lte": "up"}, "both links are up")
        wan.branch.stop(keeps_children=True)
        wait_until(lambda: wan.headquarters.events("wan.peer_forwarding"), "the branch replies to pings")
        assert not wan.headquarters.events("wan.peer_not_forwarding")
        ip("net", "link set fiber down")
        wait_until(lambda: wan.headquarters.events("wan.peer_not_forwarding"), "the replies end")
        assert len(wan.headquarters.events("wan.peer_forwarding")) == 1

"""A gateway distinguishes a peer whose agent has stopped from one that no longer forwards."""

from tests.device.wan.agent.internet_bed import internet_bed
from tests.device.wan.agent.internet_probes import needs_root_and_wireguard
from tests.support.journal import journal_of
from tests.support.waiting import wait_until

pytestmark = needs_root_and_wireguard


def test_a_peer_without_its_agent_forwards_until_a_link_in_use_fails():
    with internet_bed() as bed:

        def reports():
            events = (line.get("event", "") for line in journal_of(bed.state_dir("b")))
            return [each for each in events if each.startswith("wan.peer_")]

        bed.configure("local")
        bed.wait_applied()
        wait_until(lambda: bed.link_states() == {"fiber": "up", "lte": "up"}, "both links are up")
        bed.agent_kill("a")
        wait_until(reports, "the headquarters has pinged the branch")
        assert reports() == ["wan.peer_forwarding"]
        bed.run("net", "ip link set fiber down")
        wait_until(lambda: reports()[1:] == ["wan.peer_not_forwarding"], "the replies end")

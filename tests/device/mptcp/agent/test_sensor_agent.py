"""The sensor as part of a real agent process: killed, it samples again from its own disk."""

from apps.mptcp.engine.packets.record_batch import columns_to_records
from tests.bed.offline import OfflineAgent
from tests.device.in_namespace import in_namespace
from tests.device.mptcp.agent.wire import DATA, make_wire, send
from tests.support import mptcp_packets as packets
from tests.support.waiting import PATIENCE_S, wait_until

ROLE = "mptcp.sensor"


def until_seen(agent, seq):
    """Send a packet again and again until the agent has reported it."""

    def is_reported():
        send([packets.frame(DATA.but(seq=seq))])
        return any(seq in columns_to_records(batch).seq for batch in agent.batches(ROLE) if batch)

    wait_until(is_reported, f"packet {seq} is in the journal", every_s=0.1)


@in_namespace
def test_a_killed_agent_samples_again_without_being_told(tmp_path):
    make_wire()
    with OfflineAgent("t", tmp_path) as agent:
        agent.want(ROLE, {"interface": "right", "sampling_ratio": 1, "observer": 9})
        agent.start("--roles", ROLE)
        until_seen(agent, 1)
        agent.stop()
        agent.start("--roles", ROLE)
        until_seen(agent, 2)
        agent.process.terminate()
        assert agent.process.wait(PATIENCE_S) == 0

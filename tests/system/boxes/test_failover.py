"""A chain moves between two servers with real agents, and passes nothing uninspected meanwhile."""

from tests.bed.traffic import wait_answered
from tests.support.waiting import wait_until
from tests.system.boxes.server_pair import ALLOWED, CLIENT, DENIED, ServerPair, received_count, sending

NFS = {"firewall": {"default": "allow", "rules": [{"action": "deny", "dst": f"{DENIED}/32"}]}, "monitor": {}}


def test_a_chain_fails_over_without_passing_denied_traffic(bed, operator):
    pair = ServerPair(bed)

    def failovers():
        return [row["data"] for row in operator.rows("events/?type=chains.failed_over")]

    def running_nfs(server):
        query = (
            f"SELECT data FROM events_event WHERE type = 'chains.server.state' AND device_name = '{server}'"
        )
        return bed.portal.ask(f"{query} ORDER BY id DESC LIMIT 1")[0][0]["nfs"]

    with sending(DENIED):
        wait_until(lambda: received_count(DENIED), "the traffic passes without a chain")
        pair.deploy("moving", NFS)
        wait_answered(CLIENT, ALLOWED)
        denied_count, first = received_count(DENIED), pair.server_of("moving")

        with pair.killed(first):
            wait_answered(CLIENT, ALLOWED)
            (event,) = operator.wait(failovers, "the failover is reported")
        second = pair.server_of("moving")
        assert (event["lost_servers"], event["servers"]) == ([first], [second])
        assert event["lost_state"] == ["firewall (tracked connections)", "monitor (flow records)"]
        pair.wait_ready()
        operator.wait(lambda: not running_nfs(first), "the returning server runs no NFs")
        assert pair.server_of("moving") == second

        with pair.cut_off(second):
            wait_answered(CLIENT, ALLOWED)
            operator.wait(lambda: len(failovers()) == 2, "the second failover is reported")
            assert running_nfs(second)
        operator.wait(lambda: not running_nfs(second), "the reconnected server drops its NFs")
        assert pair.server_of("moving") == first
        assert received_count(DENIED) == denied_count

    operator.run_job("chains/chains/moving/remove")
    pair.remove()

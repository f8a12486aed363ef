"""The topology ``p4``, from the portal to the switch and back."""

import json
import sys

from tests.bed.p4 import needs_p4
from tests.bed.portal import whole_portal
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = needs_p4
KEY = "from apps.cluster.models import Deployment; print(Deployment.objects.get().secrets['secret'])"
CLIENT = """
import asyncio, json, sys
from apps.cluster.agent.raft.client import MapClient
async def main():
    names = json.loads(sys.argv[2])
    async with MapClient(names, bytes.fromhex(sys.argv[1])) as client:
        await client.change_members(names)
        for number in range(100):
            await client.write("key", str(number))
asyncio.run(main())
"""


def test_the_switch_assists_through_an_election_a_restart_and_a_membership_change():
    def report():
        return portal.ask("SELECT switch_report FROM cluster_deployment")[0][0]

    def leader(followers):
        """Return the member that has seen the switch replicate to this many followers."""
        query = (
            f"SELECT name FROM cluster_deploymentmember WHERE detail LIKE '%entries to {followers} followers'"
        )
        return wait_until(lambda: portal.ask(query), followers, every_s=0.5)[-1][0]

    def run(node, *argv):
        done = lab.exec(node, argv, PATIENCE_S)
        assert done["exit_code"] == 0, done
        return done["stdout"]

    def write_assisted(numbers):
        before = report().get("counters", {}).get("withheld", 0)

        def has_withheld():
            run(
                "raft-client",
                sys.executable,
                "-c",
                CLIENT,
                key,
                json.dumps([f"10.50.0.{n}:4750" for n in numbers]),
            )
            now = report()
            return now.get("state") == "assisting" and now["counters"]["withheld"] not in (0, before)

        wait_until(has_withheld, "the portal shows withheld acknowledgements", every_s=1)

    def entry_count():
        return run(
            "p4-switch", "sh", "-c", "echo table_num_entries members | simple_switch_CLI --thrift-port 4796"
        )

    with whole_portal("--topology", "p4") as portal:
        lab, first = portal.lab(), leader("4 of 4")
        key = portal.manage("shell", "-c", KEY).splitlines()[-1]
        write_assisted(range(1, 6))
        lab.fault(f"raft{first[-1]}-p4", "blackhole")
        assert leader("3 of 4") != first
        write_assisted(range(1, 6))
        lab.clear(f"raft{first[-1]}-p4")
        pid_file = portal.paths.state / "agents/p4-switch/cluster.p4/server.pid"
        pid = pid_file.read_text()
        lab.agent_restart("p4-switch")
        write_assisted(range(1, 6))
        assert pid_file.read_text() == pid, "the switch outlives its agent"
        run("p4-switch", "sh", "-c", f"kill -KILL {pid}")
        write_assisted(range(1, 6))
        assert pid_file.read_text() != pid
        write_assisted(range(1, 5))
        wait_until(lambda: "RuntimeCmd: 4\n" in entry_count(), "the entries follow the members", every_s=1)
        leader("3 of 3")

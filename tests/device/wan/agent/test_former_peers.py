"""A disabled proxy's connections are reset once the headquarters' address is gone, and not before."""

import asyncio
import subprocess

from apps.wan.bonding.agent.proxy import former_peers
from apps.wan.bonding.agent.proxy.process import End
from tests.device.in_namespace import in_namespace
from tests.support.waiting import PATIENCE_S


@in_namespace
def test_a_closed_port_shows_that_the_address_exists():
    former_peers.PAUSE_S = 0.01
    subprocess.run("ip link set lo up; ip address add 10.20.1.1/32 dev lo", shell=True, check=True)
    kept, gone = (End(n, "a", "", ("", 0), (f"10.20.{n}.1", 3784), (), ("127.0.0.1",)) for n in (1, 2))

    async def run():
        resets = asyncio.Queue()
        peers = former_peers.FormerPeers(resets.put_nowait)
        async with asyncio.timeout(PATIENCE_S):
            for _ in range(3):
                await peers.watch([kept, gone])
                assert await resets.get() == gone.number
                await peers.watch([kept])

    asyncio.run(run())

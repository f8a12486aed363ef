"""Many agents in one process: ``python -m tests.system.agent_crowd URL FOLDER`` runs one for each line ``name token``.

They are real ones without roles, and all come at once. Together they report ``EVENTS_PER_S``, and a summary with every
tenth. After each further line, and when standard input ends, they wait until the portal has acknowledged all, and print
how many of each there were so far.
"""

import asyncio
import math
import resource
import ssl
import sys
import time
from functools import cache
from itertools import cycle
from pathlib import Path
from random import Random

from websockets.asyncio.client import ClientConnection

from nfvportal.agent import runner
from nfvportal.agent.portal import Portal
from nfvportal.agent.runner import Agent, AgentOptions

EVENTS_PER_S = 50
EVENTS_PER_SUMMARY = 10
# None of them comes back after a restart; a thousand that write to one disk would wait for it.
runner.KEEP_EVENTS_EVERY_S = 3600.0
# Real ones have a processor each, ours share one. A TLS context takes 20 ms of it and a handshake 4: a thousand that
# begin at once would all give up before one is through.
ssl.create_default_context = cache(ssl.create_default_context)
HANDSHAKES_AT_ONCE = 20


class SharedPortal(Portal):
    """The portal, to which only some of the agents connect at a time."""

    turns = asyncio.Semaphore(HANDSHAKES_AT_ONCE)

    async def open(self, token: str) -> ClientConnection:
        """Connect when it is this agent's turn."""
        async with self.turns:
            return await super().open(token)


async def play(url: str, folder: Path) -> None:
    """Run all agents until standard input ends."""
    agents = []
    for name, token in (line.split() for line in iter(sys.stdin.readline, "\n")):
        (folder / name).write_text(token)
        options = AgentOptions(name, folder / name, SharedPortal(url), folder / f"{name}.state", ())
        agents.append(Agent(options, Random(name)))
    running = [asyncio.create_task(agent.run()) for agent in agents]
    await asyncio.sleep(0)  # each begins with what it had left to tell in its last life
    loop = asyncio.get_running_loop()
    asked = loop.run_in_executor(None, sys.stdin.readline)
    for count, agent in enumerate(cycle(agents)):
        if asked.done():
            while any(agent._outbox.pending_count or len(agent._spool) for agent in agents):  # noqa: ASYNC110  nobody tells
                await asyncio.sleep(0.05)
            print(count, math.ceil(count / EVENTS_PER_SUMMARY), flush=True)
            if not asked.result():
                break
            asked = loop.run_in_executor(None, sys.stdin.readline)
        agent._outbox.add_event("wan.gateway", "wan.counted", {"number": count}, time.time())
        if count % EVENTS_PER_SUMMARY == 0:
            agent._spool.add("wan.gateway", [{"number": [count]}])
        await asyncio.sleep(1 / EVENTS_PER_S)
    for agent in agents:
        agent.stop()
    await asyncio.gather(*running)


if __name__ == "__main__":
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    asyncio.run(play(sys.argv[1], Path(sys.argv[2])))

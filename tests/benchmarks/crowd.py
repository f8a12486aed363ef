"""Many gateways in one process: they speak the agent protocol, say yes to every spec, and count what they get.

``python -m tests.benchmarks.crowd URL`` reads ``name token`` lines until an empty one, connects them all and prints
``ready``; after each further line it prints how many specs each gateway got so far, as JSON.
"""

import asyncio
import json
import sys
import time
from collections import Counter

from nfvportal.agent.portal import Portal
from nfvportal.common import wire

CONNECT_AT_ONCE = 20


async def gateway(
    portal: Portal, name: str, token: str, specs: Counter[str], gate: asyncio.Semaphore
) -> None:
    """Be one gateway until cancelled."""
    async with gate:
        socket = await portal.open(token)
        hello = {
            "type": "hello", "protocol": wire.PROTOCOL, "device": name, "version": "crowd", "roles": ["wan.gateway"],
            "capabilities": {}, "boot_id": name, "held": [], "at_s": time.time(),
        }  # fmt: skip
        await socket.send(wire.encode(hello))
        heartbeat_s = wire.decode(await socket.recv(), wire.FROM_PORTAL)["heartbeat_s"]
    while True:
        try:
            async with asyncio.timeout(heartbeat_s):
                frame = wire.decode(await socket.recv(), wire.FROM_PORTAL)
        except TimeoutError:
            await socket.send(wire.encode({"type": "ping", "at_s": time.time()}))
            continue
        if frame["type"] == "desired":
            specs[name] += 1
            answer = {"role": frame["role"], "revision": frame["revision"], "ok": True, "error": None}
            await socket.send(wire.encode({"type": "applied", **answer}))


async def crowd(url: str) -> None:
    """Hold all gateways until standard input closes."""
    loop, specs = asyncio.get_running_loop(), Counter[str]()
    portal, gate = Portal(url), asyncio.Semaphore(CONNECT_AT_ONCE)
    tokens = [line.split() for line in iter(sys.stdin.readline, "\n")]
    tasks = [asyncio.create_task(gateway(portal, name, token, specs, gate)) for name, token in tokens]
    while len(specs) < len(tasks):
        if ended := [task for task in tasks if task.done()]:
            await ended[0]
        await asyncio.sleep(0.1)
    print("ready", flush=True)
    while await loop.run_in_executor(None, sys.stdin.readline):
        print(json.dumps(specs), flush=True)
    for task in tasks:
        task.cancel()


if __name__ == "__main__":
    asyncio.run(crowd(sys.argv[1]))

"""The process of a deployed Raft member: Raft on a UDP port, and its status over mutual TLS on the same TCP port."""

import asyncio
import json
import ssl
import sys
from collections.abc import Mapping
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Final

from apps.cluster.agent.raft.node import RaftNode
from apps.cluster.agent.raft.offloads import Step
from apps.cluster.agent.raft.wire import address_of

REQUEST_WITHIN_S: Final = 5.0
CHECK_EVERY_S: Final = 1.0


def _settings(path: Path) -> dict[str, Any]:
    return dict(json.loads(path.read_text()))


def _status(node: RaftNode, settings: Mapping[str, Any]) -> dict[str, Any]:
    machine, log = node.machine, node.disk.state
    return {
        "cluster": settings["cluster"],
        "id": machine.name,
        "members": {member: settings["names"].get(member, member) for member in machine.members},
        "term": machine.term,
        "leader": machine.leader,
        "log_index": log.last_index,
        "log_term": log.last_term,
        "offload_faults": node.help.faults,
        "switch_followers": len(node.switch.followers),
    }


async def serve(path: Path) -> str:
    """Run until the disk fails, and return the reason. The agent then restarts the process."""
    settings, folder = _settings(path), path.parent
    endpoint, key = settings["endpoint"], bytes.fromhex(settings["key"])
    steps = [Step(name) for name in settings["offloads"]]
    node = RaftNode(endpoint, folder / "data", key, tuple(sorted(settings["names"])), steps=steps)

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, EOFError, asyncio.LimitOverrunError):
            async with asyncio.timeout(REQUEST_WITHIN_S):
                await reader.readuntil(b"\r\n\r\n")
            body = json.dumps(_status(node, settings)).encode()
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))

    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=folder / "ca.crt")
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.load_cert_chain(folder / "server.crt", folder / "server.key")
    host, port = address_of(endpoint)
    async with await asyncio.start_server(
        respond, host, port, ssl=tls, ssl_handshake_timeout=REQUEST_WITHIN_S
    ):
        while True:
            with suppress(OSError):  # the one setting that can change
                node.switch.is_on = _settings(path).get("has_switch", False)
            await asyncio.sleep(CHECK_EVERY_S)
            if node.fault:
                return node.fault


if __name__ == "__main__":
    sys.exit(asyncio.run(serve(Path(sys.argv[1]))))

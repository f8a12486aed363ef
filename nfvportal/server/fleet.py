"""A fleet process: serves the agents that the web processes hand over. ``python -m nfvportal.server.fleet NUMBER``.

Pages and agents thus never wait for each other's CPU time, and a restart of one does not disconnect the other.
"""

import argparse
import asyncio
import socket
from functools import partial
from importlib import import_module
from typing import Any

import uvicorn

from nfvportal.plugins.priority import FOR_HEARTBEATS, prefer_this_process
from nfvportal.server.handover import Intake, socket_path
from nfvportal.server.listeners import unix_listen
from nfvportal.server.serving import Server, config_make, portal_import, serve
from nfvportal.server.websocket_protocol import AgentProtocol


class FleetServer(Server):
    """Takes its connections from a Unix socket instead of accepting them."""

    name = "fleet"

    def __init__(self, config: uvicorn.Config, listening: socket.socket) -> None:
        super().__init__(config)
        self._listening = listening
        self._connecting: set[asyncio.Task[Any]] = set()

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        """Start to take connections."""
        await super().startup(sockets=sockets)
        self._intake = Intake(self._listening, self._take)

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        """Take no more connections, then end as a web process does."""
        self._intake.close()
        await super().shutdown(sockets=sockets)

    def _take(self, connection: socket.socket, request: bytes) -> None:
        protocol = partial(AgentProtocol, self.config, self.server_state, request)
        task = asyncio.create_task(asyncio.get_running_loop().connect_accepted_socket(protocol, connection))
        self._connecting.add(task)
        task.add_done_callback(self._connecting.discard)


def main() -> None:
    """Import the portal, wait for the gate to open, serve until SIGTERM."""
    parser = argparse.ArgumentParser(description="Serve the agents of this server's web processes.")
    parser.add_argument("number", type=int, help="of this process on its server")
    parser.add_argument("--gate-fd", type=int, help="serve when this pipe closes (the database is ready)")
    parser.add_argument("--relieved", action="store_true", help="at the end, leave the agents to the others")
    options = parser.parse_args()
    application = portal_import()
    run = import_module("django.conf").settings.PATHS.run
    run.mkdir(mode=0o700, parents=True, exist_ok=True)
    listening = unix_listen(socket_path(run, options.number), socket.SOCK_SEQPACKET)
    server = FleetServer(config_make(application, AgentProtocol), listening)
    server.is_relieved = options.relieved
    prefer_this_process(FOR_HEARTBEATS)
    serve(server, options.gate_fd, list)


if __name__ == "__main__":
    main()

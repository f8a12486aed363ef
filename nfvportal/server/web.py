"""The web process: uvicorn on the sockets that the supervisor opened. ``python -m nfvportal.server.web``.

The supervisor keeps the sockets open while this process restarts: connections wait instead of being refused, and no
other program can take the port in between.
"""

import argparse
import asyncio
import gc
import os
import resource
import socket
import sys
from collections.abc import Callable
from importlib import import_module

import uvicorn

from nfvportal.server.listeners import tcp_listen
from nfvportal.server.websocket_protocol import SharedFrameProtocol

# Larger than the agent protocol's largest frame, so that an oversized one is refused with a reason, not a reset.
WEBSOCKET_MAX_BYTES = 1 << 20
GRACEFUL_WITHIN_S = 3
OPEN_FILES = 65_536


# Whoever comes back costs the other process a handshake and some queries: a hundred a second are no crowd at its door.
LEAVE_EVERY_S = 0.01
ALL_LEFT_WITHIN_S = 10


class Server(uvicorn.Server):
    """Says on its standard output when it serves.

    ``is_relieved``: other processes serve too. Then websockets are sent there one after the other before it ends, so
    that each is away for a moment only; all at once they would wait in line for many seconds.
    """

    is_relieved = False
    after_shutdown: Callable[[], None] | None = None

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        """Start, then say so."""
        await super().startup(sockets=sockets)
        print("web ready", flush=True)

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        """Let nobody in any more, send away who is here, end."""
        if self.is_relieved:
            for server in self.servers:
                server.close()
            here = [one for one in self.server_state.connections if isinstance(one, SharedFrameProtocol)]
            for one in here:
                if one in self.server_state.connections:
                    one.shutdown()
                await self.pause(min(LEAVE_EVERY_S, ALL_LEFT_WITHIN_S / len(here)))
        await super().shutdown(sockets=sockets)
        if self.after_shutdown is not None:  # uvicorn ends the process by the signal that stopped it
            self.after_shutdown()

    async def pause(self, delay_s: float) -> None:
        """Wait before the next one is sent away."""
        await asyncio.sleep(delay_s)


def server_make(application: object) -> Server:
    """Return a server of one process for an ASGI application."""
    config = uvicorn.Config(
        application,  # type: ignore[arg-type]  # Channels' router is an ASGI application without types
        lifespan="off",
        log_level="warning",
        access_log=False,
        ws_max_size=WEBSOCKET_MAX_BYTES,
        # Every frame would be compressed anew for every browser: it costs more than it saves on a fast network.
        ws_per_message_deflate=False,
        ws=SharedFrameProtocol,
        ws_ping_interval=20,
        ws_ping_timeout=20,
        timeout_graceful_shutdown=GRACEFUL_WITHIN_S,
        server_header=False,
        backlog=2048,
        timeout_keep_alive=75,  # longer than a proxy's 60 s: else it may send on a connection that just closes
    )
    return Server(config)


def _prepare_process() -> None:
    """Make room for thousands of connections. Their objects live long, so frequent collections would find nothing."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, OPEN_FILES)), hard))
    sys.setswitchinterval(0.002)  # the event loop waits this long after each system call while a page renders
    gc.freeze()
    gc.set_threshold(20_000, 5, 5)


def main() -> None:
    """Import the portal, wait for the gate to open, serve until SIGTERM."""
    parser = argparse.ArgumentParser(description="Serve the portal on inherited listening sockets.")
    parser.add_argument("--fd", type=int, action="append", default=[], help="listening socket (repeatable)")
    parser.add_argument("--port", type=int, help="port on 127.0.0.1, for a local reverse proxy")
    parser.add_argument("--gate-fd", type=int, help="serve when this pipe closes (the database is ready)")
    options = parser.parse_args()
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "nfvportal.settings")
    application = import_module("nfvportal.asgi").application
    import_module("nfvportal.urls")  # now, not within the first request
    if options.gate_fd is not None:
        with os.fdopen(options.gate_fd, "rb") as gate:
            gate.read()
    import_module("nfvportal.portal.runtime.servers.start").keys_guard(can_wait=False)
    metrics = import_module("nfvportal.portal.runtime.health.shared_metrics")
    metrics.metrics_push_start()
    sockets = [socket.socket(fileno=fd) for fd in options.fd]
    if options.port is not None:
        sockets.append(tcp_listen("127.0.0.1", options.port))
    for listening in sockets:
        listening.setblocking(False)
    _prepare_process()
    server = server_make(application)
    server.is_relieved = options.port is not None  # the proxy knows others
    server.after_shutdown = metrics.metrics_push_stop
    asyncio.run(server.serve(sockets=sockets))


if __name__ == "__main__":
    main()

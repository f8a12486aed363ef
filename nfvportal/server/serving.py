"""What web and fleet processes share: uvicorn's settings, and how they start and end."""

import asyncio
import gc
import os
import resource
import socket
import sys
from collections.abc import Callable
from importlib import import_module

import uvicorn

from nfvportal.server.websocket_protocol import HttpProtocol, SharedFrameProtocol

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

    name = "web"
    is_relieved = False
    after_shutdown: Callable[[], None] | None = None

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        """Start, then say so."""
        await super().startup(sockets=sockets)
        print(f"{self.name} ready", flush=True)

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


def config_make(application: object, websockets: type[SharedFrameProtocol]) -> uvicorn.Config:
    """Return the settings of one process for an ASGI application."""
    return uvicorn.Config(
        application,  # type: ignore[arg-type]  # Channels' router is an ASGI application without types
        lifespan="off",
        log_level="warning",
        access_log=False,
        ws_max_size=WEBSOCKET_MAX_BYTES,
        # Every frame would be compressed anew for every browser: it costs more than it saves on a fast network.
        ws_per_message_deflate=False,
        http=HttpProtocol,
        ws=websockets,
        ws_ping_interval=20,
        ws_ping_timeout=20,
        timeout_graceful_shutdown=GRACEFUL_WITHIN_S,
        server_header=False,
        backlog=2048,
        timeout_keep_alive=75,  # longer than a proxy's 60 s: else it may send on a connection that just closes
    )


def _prepare_process() -> None:
    """Make room for thousands of connections. Their objects live long, so frequent collections would find nothing."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, OPEN_FILES)), hard))
    sys.setswitchinterval(0.002)  # the event loop waits this long after each system call while a page renders
    gc.freeze()
    gc.set_threshold(100_000, 10, 10)


def portal_import() -> object:
    """Return the portal's ASGI application."""
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "nfvportal.settings")
    application = import_module("nfvportal.asgi").application
    import_module("nfvportal.urls")  # now, not within the first request
    return application


def serve(server: Server, gate_fd: int | None, listen: Callable[[], list[socket.socket]]) -> None:
    """Wait for the gate to open, check the keys, and serve on the sockets of ``listen`` until SIGTERM."""
    if gate_fd is not None:
        with os.fdopen(gate_fd, "rb") as gate:
            gate.read()
    import_module("nfvportal.portal.runtime.servers.start").keys_guard(can_wait=False)
    metrics = import_module("nfvportal.portal.runtime.health.shared_metrics")
    metrics.metrics_push_start()
    server.after_shutdown = metrics.metrics_push_stop
    sockets = listen()
    for listening in sockets:
        listening.setblocking(False)
    _prepare_process()
    asyncio.run(server.serve(sockets=sockets))

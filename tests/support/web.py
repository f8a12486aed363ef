"""The portal, really served: uvicorn on a Unix socket and a TCP port, in the test's own event loop."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import ParamSpec, TypeVar

import uvicorn
from channels.auth import AuthMiddlewareStack
from channels.db import DatabaseSyncToAsync
from channels.layers import get_channel_layer
from channels.routing import ProtocolTypeRouter, URLRouter
from django.conf import settings
from django.contrib.auth.models import Group, User
from django.core.asgi import get_asgi_application
from django.db import connections
from django.test import override_settings

from nfvportal.server.fleet import FleetServer
from nfvportal.server.handover import socket_path
from nfvportal.server.listeners import unix_listen
from nfvportal.server.serving import config_make
from nfvportal.server.websocket_protocol import AgentProtocol, WebProtocol
from tests.support.waiting import eventually as eventually

P = ParamSpec("P")
R = TypeVar("R")


@dataclass(frozen=True, slots=True)
class WebServer:
    """Where the portal answers during a test."""

    unix_path: Path
    url: str

    @property
    def agent_portal(self) -> str:
        """The address as the agent's ``--portal`` takes it."""
        return f"unix:{self.unix_path}"


class _Server(uvicorn.Server):
    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Leave signals to pytest."""
        yield


class _FleetServer(_Server, FleetServer):
    pass


@contextlib.asynccontextmanager
async def web_serve(directory: Path) -> AsyncIterator[WebServer]:
    """Serve websockets and pages until the block ends."""
    from nfvportal.portal.web.live.hub import hub_close
    from nfvportal.routing import websocket_urlpatterns

    # Threads of this process end their connections after each use, so that the test database can be dropped.
    connections.settings["default"]["CONN_MAX_AGE"] = 0
    application = ProtocolTypeRouter(
        {"websocket": AuthMiddlewareStack(URLRouter(websocket_urlpatterns)), "http": get_asgi_application()}
    )
    unix_path = directory / "web.sock"
    listening_unix = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    listening_unix.bind(str(unix_path))
    listening_tcp = socket.create_server(("127.0.0.1", 0))
    port = listening_tcp.getsockname()[1]
    intake = unix_listen(socket_path(directory, 1), socket.SOCK_SEQPACKET)
    web = _Server(config_make(application, WebProtocol))
    fleet = _FleetServer(config_make(application, AgentProtocol), intake)
    serving = asyncio.gather(web.serve(sockets=[listening_unix, listening_tcp]), fleet.serve(sockets=[]))
    for server in (web, fleet):
        server.config.timeout_graceful_shutdown = 1
    await eventually(lambda: web.started and fleet.started)
    try:
        with override_settings(PATHS=replace(settings.PATHS, run=directory)):
            yield WebServer(unix_path, f"ws://127.0.0.1:{port}")
    finally:
        web.should_exit = fleet.should_exit = True
        await serving
        await hub_close()
        layer = get_channel_layer()
        await layer.flush()
        unix_path.unlink(missing_ok=True)


async def in_database(function: Callable[P, R], *args: P.args, **kwargs: P.kwargs) -> R:
    """Run a function that uses the database in a thread that ends its connection."""
    result: R = await DatabaseSyncToAsync(function, thread_sensitive=False)(*args, **kwargs)
    return result


def user_make(name: str, role: str | None) -> User:
    """Return a user with one of the portal's roles, or none."""
    user = User.objects.create_user(name)
    if role is not None:
        group, _ = Group.objects.get_or_create(name=role)
        user.groups.add(group)
    return user


def token_of(user: User) -> str:
    """Return a fresh API token of a user."""
    from nfvportal.portal.accounts.services import api_token_create

    return api_token_create(user=user, name="test", days=1, can_write=False)[1]

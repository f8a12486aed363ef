"""An etcd with users or certificates, and its rejections."""

import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from urllib.error import HTTPError

from apps.cluster.agent.drivers.reading import cluster_read
from apps.cluster.agent.drivers.values import Access
from tests.support.etcd import Etcd


@contextmanager
def served(talk: Callable[[socket.socket], object]) -> Iterator[str]:
    """Serve whoever connects with a function; yields ``host:port``."""
    with closing(socket.create_server(("127.0.0.1", 0))) as listener:

        def serve() -> None:
            with suppress(OSError):
                while True:
                    connection, _ = listener.accept()
                    with connection, suppress(OSError):
                        talk(connection)

        threading.Thread(target=serve, daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"
        with suppress(OSError):
            listener.shutdown(socket.SHUT_RDWR)


def _why(url: str, access: Access | None = None) -> str:
    reading = cluster_read([url], access or Access())
    assert reading.members == ()
    return reading.problems[url]


def _users_on(member: Etcd, context: ssl.SSLContext | None = None) -> None:
    member.post("/v3/auth/user/add", {"name": "root", "password": "right"}, context=context)
    member.post("/v3/auth/user/grant", {"user": "root", "role": "root"}, context=context)
    member.post("/v3/auth/enable", {}, context=context)


def _is_refused(member: Etcd, path: str, body: object) -> bool:
    try:
        member.post(path, body)
    except HTTPError:
        return True
    return False

"""HTTP servers that respond as SDN controllers do."""

import json
import threading
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from apps.cluster.agent.drivers.values import Access
from tests.support.etcd import free_port

LOGIN = "Basic b25vczpyb2Nrcw=="  # onos:rocks
ACCESS = Access(user="onos", password="rocks")
HOSTS = ("127.0.0.2", "127.0.0.3", "127.0.0.4")
# What a controller at an address answers to a path; None: not found.
Tell = Callable[[str, str], object]


@contextmanager
def controllers_run(
    tell: Tell, hosts: tuple[str, ...] = HOSTS, post: Callable[[str], tuple[int, str]] = lambda _: (204, "")
) -> Iterator[tuple[list[str], list[str]]]:
    """Serve controllers at one port; yields their URLs, and every request that they hear.

    Args:
        post: returns the status and content for the body of a POST.
    """
    heard: list[str] = []

    class Controller(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            heard.append(f"{self.command} {self.path}")
            told = tell(self.connection.getsockname()[0], self.path)
            is_known = self.headers.get("Authorization") == LOGIN
            content = json.dumps(told).encode() if is_known else b"<html>Unauthorized</html>"
            self.send_response(401 if not is_known else 404 if told is None else 200)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"])).decode()
            heard.append(f"POST {self.path} {body}")
            status, content = post(body)
            with suppress(ConnectionError):  # the client has not waited
                self.send_response(status)
                self.send_header("Content-Length", str(len(content)))
                self.end_headers()
                self.wfile.write(content.encode())

        def log_message(self, *_: object) -> None:
            pass

    port = free_port(hosts[0])
    with ExitStack() as stack:
        for host in hosts:
            server = stack.enter_context(ThreadingHTTPServer((host, port), Controller))
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
            stack.callback(server.shutdown)
        yield [f"http://{host}:{port}" for host in hosts], heard


def onos_tells(host: str, path: str, cut: Collection[str] = ()) -> object:
    """Answer as an ONOS controller; those of ``cut`` do not hear each other."""
    nodes = [
        {"id": f"onos-{one[-1]}", "ip": one, "tcpPort": 9876, "status": "READY"}
        for one in HOSTS
        if one == host or not {one, host} <= {*cut}
    ]
    answers: Mapping[str, object] = {
        "/onos/v1/cluster": {"nodes": nodes},
        "/onos/v1/system": {"node": host, "version": "2.7.0", "clusterId": "onos", "nodes": 3, "devices": 9},
    }
    return answers.get(path)

"""``python -m tests.device.wan.agent.plain_tcp serve | send|fetch SERVER PORT BYTES | hold SERVER PORT``: TCP as ever.

``serve`` answers on ``PORTS`` how much came, and from where, once the sender has ended its half; a connection to
``END_PORT`` ends it. ``hold`` says how a connection ends in which nobody has ended anything: ``reset`` or ``end``.
``fetch`` downloads, and says how much came. ``try`` is ``hold`` with little patience.
"""

import contextlib
import socket
import socketserver
import sys
import threading

PORTS = (8001, 8002)
END_PORT = 8003


class Counting(socketserver.BaseRequestHandler):
    """Counts what comes."""

    def handle(self) -> None:
        """Answer after the sender's end."""
        count = 0
        with contextlib.suppress(ConnectionResetError):  # what some tests ask for
            if self.request.recv(1, socket.MSG_PEEK).isdigit():
                self.request.sendall(bytes(int(self.request.makefile().read())))
                return
            while data := self.request.recv(1 << 16):
                count += len(data)
            self.request.sendall(f"{count} {self.client_address[0]}:{self.client_address[1]}".encode())


class Server(socketserver.ThreadingTCPServer):
    """One port."""

    allow_reuse_address = daemon_threads = True


def serve() -> None:
    """Answer until told to end."""
    with socket.create_server(("", END_PORT)) as ending:
        for port in PORTS:
            threading.Thread(target=Server(("", port), Counting).serve_forever, daemon=True).start()
        ending.accept()


def ask(action: str, server: str, port: int, size: int = 1) -> str:
    """Send and return what comes back, with our own address."""
    try:
        client = socket.create_connection((server, port), timeout=3 if action == "try" else 120)
    except (ConnectionRefusedError, TimeoutError) as error:
        return type(error).__name__
    with client:
        try:
            client.sendall(bytes(size))
            if action == "send":
                client.shutdown(socket.SHUT_WR)
            said = client.recv(100).decode() or "end"
        except TimeoutError:
            said = "silence"
        except OSError:  # reset in the middle, or before we had said all
            said = "reset"
        address, own_port = client.getsockname()
        return f"{said} {address}:{own_port}"


def fetch(server: str, port: int, size: int) -> str:
    """Download, and return how much came."""
    with socket.create_connection((server, port), timeout=120) as client:
        client.sendall(str(size).encode())
        client.shutdown(socket.SHUT_WR)
        return str(len(client.makefile("rb").read()))


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve()
    elif sys.argv[1] == "fetch":
        sys.stdout.write(fetch(sys.argv[2], *map(int, sys.argv[3:])))
    else:
        sys.stdout.write(ask(*sys.argv[1:3], *map(int, sys.argv[3:])))

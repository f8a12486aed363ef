"""The web process: uvicorn on the sockets that the supervisor opened. ``python -m nfvportal.server.web``.

The supervisor keeps the sockets open while this process restarts: connections wait instead of being refused, and no
other program can take the port in between.
"""

import argparse
import socket

from nfvportal.server.listeners import tcp_listen
from nfvportal.server.serving import Server, config_make, portal_import, serve
from nfvportal.server.websocket_protocol import WebProtocol


def main() -> None:
    """Import the portal, wait for the gate to open, serve until SIGTERM."""
    parser = argparse.ArgumentParser(description="Serve the portal on inherited listening sockets.")
    parser.add_argument("--fd", type=int, action="append", default=[], help="listening socket (repeatable)")
    parser.add_argument("--port", type=int, help="port on 127.0.0.1, for a local reverse proxy")
    parser.add_argument("--gate-fd", type=int, help="serve when this pipe closes (the database is ready)")
    options = parser.parse_args()

    def listen() -> list[socket.socket]:
        own = [] if options.port is None else [tcp_listen("127.0.0.1", options.port)]
        return [*(socket.socket(fileno=fd) for fd in options.fd), *own]

    server = Server(config_make(portal_import(), WebProtocol))
    server.is_relieved = options.port is not None  # the proxy knows others
    serve(server, options.gate_fd, listen)


if __name__ == "__main__":
    main()

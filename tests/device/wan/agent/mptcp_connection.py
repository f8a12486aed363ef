"""An open MPTCP connection."""

import socket


def connected(protocol: int) -> tuple[socket.socket, socket.socket]:
    """Return both ends of a connection over the loopback."""
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM, protocol) as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        client = socket.socket(socket.AF_INET, socket.SOCK_STREAM, protocol)
        client.connect(listener.getsockname())
        return client, listener.accept()[0]

"""Receive buffers beyond ``net.core.rmem_max``, which silently caps ``SO_RCVBUF``. Source: socket(7)."""

import socket
from typing import Final

_SO_RCVBUFFORCE: Final = 33


def set_receive_buffer(opened: socket.socket, size_bytes: int) -> None:
    """Give a socket a buffer of this size, or without privileges as much of it as the system allows."""
    try:
        opened.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, size_bytes)
    except PermissionError:
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size_bytes)

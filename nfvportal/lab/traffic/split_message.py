"""Sends the parts of a message on alternating subflows of a kernel Multipath TCP connection.

    python -m nfvportal.lab.traffic.split_message receive ADDRESS PORT
    python -m nfvportal.lab.traffic.split_message send ADDRESS PORT FIRST_SOURCE SECOND_SOURCE PART...

The sender replaces the endpoints of its network namespace, so it needs one of its own.
"""

import contextlib
import socket
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from nfvportal.datapath.linux.commands import run_command

GREETING: Final = b"hello\n"
TIMEOUT_S: Final = 30.0
# Longer than a sender waits before it retransmits on another subflow.
SILENCE_S: Final = 3.0


def multipath_socket(address: str) -> socket.socket:
    """Return a socket of an address's family."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    made = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_MPTCP)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    made.settimeout(TIMEOUT_S)
    return made


def endpoints_set(sources: Sequence[str]) -> None:
    """Let new connections have a subflow from each of two addresses."""
    lines = [f"mptcp endpoint add {source} id {number} subflow" for number, source in enumerate(sources, 1)]
    run_command(
        ["ip", "-batch", "-"], "\n".join(["mptcp endpoint flush", "mptcp limits set subflows 2", *lines, ""])
    )


def steer(index: int) -> None:
    """Send further data on subflow 0 or 1, and keep the other as a backup."""
    changes = f"mptcp endpoint change id {1 + index} nobackup\nmptcp endpoint change id {2 - index} backup\n"
    run_command(["ip", "-batch", "-"], changes)


def connect(address: str, port: int, source: str, greeting: bytes = GREETING) -> socket.socket:
    """Return a connection that has sent its greeting and has two established subflows.

    Raises:
        OSError: it was refused, or took longer than ``TIMEOUT_S``.
    """
    with contextlib.ExitStack() as cleanup:
        connection = cleanup.enter_context(multipath_socket(address))
        connection.bind((source, 0))
        known = _joins_received()
        connection.connect((address, port))
        connection.sendall(greeting)
        deadline_s = time.monotonic() + TIMEOUT_S
        while _joins_received() == known:
            if time.monotonic() > deadline_s:
                raise TimeoutError("the second subflow was not established")
            time.sleep(0.002)
        cleanup.pop_all()
    return connection


def _joins_received() -> int:
    lines = Path("/proc/thread-self/net/netstat").read_text().splitlines()
    names, values = (line.split() for line in lines if line.startswith("MPTcpExt:"))
    return int(values[names.index("MPJoinSynAckRx")])


def _send(address: str, port: int, sources: Sequence[str], parts: Sequence[str]) -> None:
    endpoints_set(sources)
    deadline_s = time.monotonic() + TIMEOUT_S
    while True:
        try:
            connection = connect(address, port, sources[0])
            break
        except ConnectionRefusedError:  # the receiver starts at the same time
            if time.monotonic() > deadline_s:
                raise
            time.sleep(0.2)
    with connection:
        for number, part in enumerate(parts):
            time.sleep(0.3)  # for the acknowledgement of the join, or of the previous part
            steer(number % 2)
            connection.sendall(part.encode())
        time.sleep(0.3)


def _receive(address: str, port: int) -> None:
    with multipath_socket(address) as listener:
        listener.bind((address, port))
        listener.listen()
        connection, received = listener.accept()[0], b""
        with connection, contextlib.suppress(TimeoutError, ConnectionError):
            connection.settimeout(TIMEOUT_S)
            while data := connection.recv(4096):
                received += data
                connection.settimeout(SILENCE_S if len(received) > len(GREETING) else TIMEOUT_S)
    sys.stdout.buffer.write(received.removeprefix(GREETING))


if __name__ == "__main__":
    if sys.argv[1] == "send":
        _send(sys.argv[2], int(sys.argv[3]), sys.argv[4:6], sys.argv[6:])
    else:
        _receive(sys.argv[2], int(sys.argv[3]))

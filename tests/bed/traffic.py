"""Traffic between machines. Sockets come from a ``Host``, and programs run on a machine of some name."""

import contextlib
import select
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from pathlib import Path

from tests.bed.network import inside
from tests.support.waiting import PATIENCE_S

TRAFFIC = Path(__file__).with_name("traffic_program.py")
PROGRAM = (sys.executable, "-IS", str(TRAFFIC))


@contextlib.contextmanager
def session(client, server, address):
    """Yield both ends of a TCP connection."""
    with server.socket(socket.SOCK_STREAM) as listener, client.socket(socket.SOCK_STREAM) as near:
        for each in (listener, near):
            each.settimeout(PATIENCE_S)
        listener.listen()
        near.connect((address, listener.getsockname()[1]))
        with listener.accept()[0] as far:
            far.settimeout(PATIENCE_S)
            yield near, far


def exchange(near, far, size=10):
    """Send in both directions. The server begins, which no gateway can mistake for a new connection."""
    for sender, receiver in ((far, near), (near, far)):
        sender.sendall(bytes(size))
        with receiver.makefile("rb") as stream:
            assert len(stream.read(size)) == size


@contextlib.contextmanager
def repeating(attempt, every_s=0.01):
    """Yield a list of the times at which an attempt did not return false. Its exception fails the block."""
    times_s, is_over = [], threading.Event()

    def repeat():
        for _ in range(int(1800 / every_s)):
            if attempt() is not False:
                times_s.append(time.monotonic())
            if is_over.wait(every_s):
                return

    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(repeat)
        try:
            yield times_s
        finally:
            is_over.set()
        done.result()


@contextlib.contextmanager
def probing(client, server, address, port, every_s=0.01, *, is_echoed=False):
    """Send datagrams; yield a list of the times at which one arrived, or with ``is_echoed`` came back."""

    def probe():
        with contextlib.suppress(OSError):
            sender.sendto(b"x", (address, port))
        arrived = _waiting(receiver)
        for _, peer in arrived if is_echoed else ():
            receiver.sendto(b"x", peer)
        return bool(_waiting(sender) if is_echoed else arrived)

    with client.socket(socket.SOCK_DGRAM) as sender, server.socket(socket.SOCK_DGRAM) as receiver:
        receiver.bind(("", port))
        for each in (sender, receiver):
            each.setblocking(False)
        with repeating(probe, every_s) as times_s:
            yield times_s


def _waiting(receiver):
    found = []
    with contextlib.suppress(OSError):
        while True:
            found.append(receiver.recvfrom(10))
    return found


def longest_gap_s(times_s):
    """Call it while the traffic still runs: the time since its last success counts too."""
    return max(after - before for before, after in pairwise([*times_s, time.monotonic()]))


def seen_as(client, server, address, port=8601, server_port=0, wait_s=1.0):
    """Return the source of a TCP connection to an address, as the server's host sees it; empty if none arrives."""
    with server.socket(socket.SOCK_STREAM) as listener, client.socket(socket.SOCK_STREAM) as link:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("", server_port or port))
        listener.listen()
        link.settimeout(wait_s)
        with contextlib.suppress(OSError):
            link.connect((address, port))
            if select.select([listener], [], [], wait_s)[0]:
                accepted, (source, _) = listener.accept()
                accepted.close()
                return source
    return ""


def traffic(machine: str, *arguments: str) -> subprocess.Popen[str]:
    """Start a client of ``traffic_program.py``."""
    return subprocess.Popen(inside(machine, *PROGRAM, *arguments), stdout=subprocess.PIPE, text=True)


def wait_answered(device: str, server: str) -> None:
    """Wait until a device's datagrams come back from a server."""
    assert traffic(device, "answer", server, str(PATIENCE_S)).communicate()[0], f"{device} reaches {server}"


def mirrored(machine: str, server: str, port: str = "8080") -> str:
    """Return the address that a server's ``mirror`` sees; empty if it does not respond."""
    return traffic(machine, "who", server, port).communicate()[0]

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

from tests.bed.network import Host, inside, socket_of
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


def open_socket(machine, protocol="udp", address="", port=0):
    """Return a bound socket, whose calls fail instead of hanging. The address ``::`` selects IPv6."""
    opened = socket_of(machine, protocol, address, port)
    opened.settimeout(PATIENCE_S)
    return opened


@contextlib.contextmanager
def connection(client, server, address, port, server_port=0, wait_s=PATIENCE_S):
    """Yield both ends of a TCP connection between two machines. The server's is ``None`` if none arrives."""
    anywhere = "::" if ":" in address else ""
    with (
        open_socket(server, "tcp", anywhere, server_port or port) as listener,
        open_socket(client, "tcp", anywhere) as near,
    ):
        listener.listen()
        near.settimeout(wait_s)
        if near.connect_ex((address, port)) or not select.select([listener], [], [], wait_s)[0]:
            yield near, None
            return
        with listener.accept()[0] as far:
            yield near, far


# The short waits of the next three are for repeated attempts, and for showing that nothing arrives.
def connects(client, server, address, port, wait_s=0.2):
    """Whether a server's machine gets a TCP connection to an address."""
    with connection(client, server, address, port, wait_s=wait_s) as (_, far):
        return far is not None


def passes(sender, receiver, wait_s=0.3):
    """Whether a byte gets from one connected socket to another."""
    try:
        sender.send(b"x")
        return bool(select.select([receiver], [], [], wait_s)[0] and receiver.recv(100))
    except OSError:
        return False


def datagram_source(sender, receiver, address, wait_s=0.1):
    """Send a datagram to the receiver's port at an address. Return its source on arrival; empty if it is lost."""
    sender.sendto(b"x", (address, receiver.getsockname()[1]))
    return receiver.recvfrom(8)[1][0] if select.select([receiver], [], [], wait_s)[0] else ""


@contextlib.contextmanager
def transfer(client, server, address, *, is_upload=False):
    """Yield the receiving end of a long TCP transfer, and the client's address as the server sees it."""

    def send():
        with contextlib.suppress(OSError):
            for _ in range(10_000):
                sender.sendall(bytes(65_536))

    with session(Host(client), Host(server), address) as (near, far):
        sender, receiver = (near, far) if is_upload else (far, near)
        threading.Thread(target=send, daemon=True).start()
        yield receiver, far.getpeername()[0]
        sender.shutdown(socket.SHUT_RDWR)


def receive(receiver, size_bytes):
    """Read so many bytes."""
    with receiver.makefile("rb") as stream:
        assert len(stream.read(size_bytes)) == size_bytes

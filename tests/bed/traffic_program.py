"""Traffic without our code: ``traffic_program.py echo|answer|gap|sink|fill|mirror|who [HOST SECONDS]``.

``gap`` sends a datagram each 10 ms and prints the longest time without an answer, in ms. ``sink`` prints the rate of
each connection that ends, in Mbit/s.
``who`` takes a port instead of seconds, and prints the address that ``mirror`` sees.
"""

import contextlib
import select
import socket
import sys
import threading
import time

UDP_PORT, TCP_PORT = 6000, 6001
MIRROR_PORTS = (8080, 8023)
SEND_EVERY_S = 0.01


def echo() -> None:
    """Send every datagram back."""
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as link:
        link.bind(("", UDP_PORT))
        while True:
            link.sendto(*link.recvfrom(2000))


def gap(host: str, seconds: float) -> None:
    """Measure the longest time without an answer."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as link:
        link.connect((host, UDP_PORT))
        link.settimeout(SEND_EVERY_S)
        heard_s = send_s = time.monotonic()
        end_s, longest_s = heard_s + seconds, 0.0
        while (now_s := time.monotonic()) < end_s:
            longest_s = max(longest_s, now_s - heard_s)
            with contextlib.suppress(OSError):  # "unreachable" and a time-out are no answer
                if now_s >= send_s:
                    send_s += SEND_EVERY_S
                    link.send(b"?" * 160)
                link.recv(2000)
                heard_s = time.monotonic()
    print(round(longest_s * 1000))


def answer(host: str, seconds: float) -> None:
    """Ask until the first answer comes."""
    end_s = time.monotonic() + seconds
    with socket.socket(_family(host), socket.SOCK_DGRAM) as link:
        link.settimeout(0.1)
        while time.monotonic() < end_s:
            with contextlib.suppress(OSError):
                link.sendto(b"?", (host, UDP_PORT))
                print(link.recv(2000))
                return
            time.sleep(SEND_EVERY_S)


def _family(host: str) -> int:
    return socket.AF_INET6 if ":" in host else socket.AF_INET


def _mptcp(host: str) -> socket.socket:
    return socket.socket(_family(host), socket.SOCK_STREAM, socket.IPPROTO_MPTCP)


def sink() -> None:
    """Take connections."""

    def take(link: socket.socket) -> None:
        began_s, count = time.monotonic(), 0
        while data := link.recv(1 << 18):
            count += len(data)
        print(round(count * 8e-6 / (time.monotonic() - began_s)), flush=True)

    with _mptcp("::") as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("", TCP_PORT))
        listener.listen()
        while True:
            threading.Thread(target=take, args=listener.accept()[:1], daemon=True).start()


def fill(host: str, seconds: float) -> None:
    """Send as much as the links take."""
    with _mptcp(host) as link:
        link.settimeout(120)
        link.connect((host, TCP_PORT))
        end_s = time.monotonic() + seconds
        while time.monotonic() < end_s:
            link.sendall(b"." * (1 << 16))


def mirror() -> None:
    """Answer each request with the client's address."""
    listeners = [socket.create_server(("", port)) for port in MIRROR_PORTS]
    while True:
        for listener in select.select(listeners, [], [])[0]:
            link, (address, _) = listener.accept()
            with link, contextlib.suppress(OSError):
                link.settimeout(2)
                link.recv(2000)
                link.sendall(address.encode())


def who(host: str, port: float) -> None:
    """Print the answer to one request, or nothing."""
    with contextlib.suppress(OSError), socket.create_connection((host, int(port)), timeout=2) as link:
        link.sendall(b"GET /one-box-marker")
        print(link.recv(100).decode(), end="")


if __name__ == "__main__":
    if sys.argv[2:]:
        {"gap": gap, "fill": fill, "answer": answer, "who": who}[sys.argv[1]](sys.argv[2], float(sys.argv[3]))
    else:
        {"echo": echo, "sink": sink, "mirror": mirror}[sys.argv[1]]()

"""The process of a speed test, at either end of a link: one TCP connection for each direction.

Its argument is JSON. At the headquarters, standard input is the listening socket. The branch writes the rates of its
interface as JSON: they include users' traffic, so the result is the link's rate also while the test yields.
"""

import contextlib
import json
import select
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable
from statistics import fmean
from typing import Any, Final

from apps.wan.formats.tools import SPEED_TEST_S
from apps.wan.reservations.engine.yielding_rate import FIRST_BPS, YieldingRate
from nfvportal.datapath.linux.confinement import credentials
from nfvportal.datapath.linux.netlink import Netlink

CONNECT_WITHIN_S, RAMP_S, LEAST_STEP_S, BURST_S = 10.0, 2.0, 0.05, 0.002
# No test starts while users have this share of the bandwidth: it would take their queue for the link's own delay.
BUSY_SHARE, BUSY_OVER_S = 0.5, 1.0
# The result leaves out the two slowest slices, in which the test may have backed off, and the one that filled a queue.
SLICE_COUNT: Final = 6
SO_MAX_PACING_RATE, LOWER_EFFORT = 47, 1 << 2  # RFC 8622
_DATA: Final = memoryview(bytes(1 << 18))
# Of struct tcp_info: rtt, total_retrans, bytes_acked and min_rtt.
_INFO: Final = struct.Struct("=68xI28xI16xQ20xI")


def link_socket(interface: str, address: str) -> socket.socket:
    """Return a TCP socket on a link, in the lowest traffic class."""
    with contextlib.ExitStack() as stack:
        opened = stack.enter_context(socket.socket())
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
        opened.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, LOWER_EFFORT)
        opened.bind((address, 0))
        stack.pop_all()
    return opened


def _send(opened: socket.socket) -> None:
    """Send until the other end closes, or the time is over."""
    opened.setblocking(False)
    with contextlib.suppress(OSError):  # BBR would pace by its own estimate
        opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")
    rate, acked_bytes, retransmitted, until_s = YieldingRate(), 0, 0, time.monotonic() + SPEED_TEST_S + 1
    stepped_s, step_s, best_bps = time.monotonic(), LEAST_STEP_S, FIRST_BPS / 2
    (waiting := select.poll()).register(opened, select.POLLOUT)
    while time.monotonic() < until_s:
        opened.setsockopt(socket.SOL_SOCKET, SO_MAX_PACING_RATE, min(int(rate.rate_bps / 8), 2**31 - 1))
        # The kernel would send up to 64 KB at once, which alone is a long queue on a slow link. An odd segment would
        # wait for a delayed acknowledgement.
        two_bytes = 2 * opened.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG)
        burst = _DATA[: two_bytes * max(1, int(rate.rate_bps / 8 * BURST_S / two_bytes))]
        opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, 16 * len(burst))
        while (left_s := stepped_s + step_s - time.monotonic()) > 0:
            if waiting.poll(1000 * left_s):
                with contextlib.suppress(BlockingIOError):
                    opened.send(burst, socket.MSG_EOR)
        rtt_us, retransmissions, acked, least_us = _INFO.unpack(
            opened.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _INFO.size)
        )
        delivered_bps = 8 * (acked - acked_bytes) / (time.monotonic() - stepped_s)
        best_bps = max(best_bps, delivered_bps)
        queue_s = (
            rtt_us - least_us
        ) / 1e6 - 8 * two_bytes / best_bps  # without the burst's own time on the link
        rate.step(delivered_bps, queue_s, has_loss=retransmissions > retransmitted)
        acked_bytes, retransmitted, stepped_s = acked, retransmissions, time.monotonic()
        step_s = max(LEAST_STEP_S, rtt_us / 1e6)


def _receive(opened: socket.socket) -> None:
    buffer, until_s = bytearray(1 << 20), time.monotonic() + SPEED_TEST_S + 1
    opened.settimeout(SPEED_TEST_S)
    while time.monotonic() < until_s and opened.recv_into(buffer):
        pass


def _transfer(opened: socket.socket, work: Callable[[socket.socket], None]) -> None:
    with opened, contextlib.suppress(OSError):
        # Closing must leave nothing to drain.
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("=ii", 1, 0))
        work(opened)


def serve(peer: str) -> None:
    """Send on the branch's first connection, and receive on its second."""
    credentials.drop(credentials.user_for("wan.speed"), ())
    with socket.socket(fileno=0) as listener:
        listener.settimeout(CONNECT_WITHIN_S)
        for work in (_send, _receive):
            opened, (address, _) = listener.accept()
            if address != peer:
                return
            _transfer(opened, work)


def measure(
    interface: str, local: str, peer: str, port: int, counted: str, rates_bps: list[int]
) -> dict[str, int]:
    """Return the rates of the interface ``counted``, whose configured download and upload rates are given."""
    sockets = [link_socket(interface, local) for _ in range(2)]
    index, kernel = socket.if_nametoindex(counted), Netlink()
    credentials.drop(credentials.user_for("wan.speed"), ())

    def rates_over(duration_s: float) -> list[int]:
        began_s, before = time.monotonic(), kernel.carried_bytes(index)
        time.sleep(duration_s)
        sizes = zip(kernel.carried_bytes(index), before, strict=True)
        return [int(8 * (now - then) / (time.monotonic() - began_s)) for now, then in sizes]

    if any(used > BUSY_SHARE * rate for used, rate in zip(rates_over(BUSY_OVER_S), rates_bps, strict=True)):
        raise OSError("users' traffic takes over half of the link's bandwidth. Try again when it is quieter")
    result = {}
    for at, (name, work) in enumerate((("download_bps", _receive), ("upload_bps", _send))):
        sockets[at].settimeout(CONNECT_WITHIN_S / 2)
        try:
            sockets[at].connect((peer, port))
        except OSError as error:
            raise OSError(
                f"no TCP connection to {peer} over this link ({error}). Check the link and the firewall"
            ) from error
        (thread := threading.Thread(target=_transfer, args=(sockets[at], work))).start()
        time.sleep(RAMP_S)
        rates = sorted(rates_over((SPEED_TEST_S - RAMP_S) / SLICE_COUNT)[at] for _ in range(SLICE_COUNT))
        result[name] = int(fmean(rates[2:-1]))
        thread.join()
    return result


if __name__ == "__main__":
    given: dict[str, Any] = json.loads(sys.argv[1])
    try:
        if "port" in given:
            print(json.dumps(measure(**given)))
        else:
            serve(**given)
    except OSError as failure:
        sys.exit(failure.strerror or str(failure))

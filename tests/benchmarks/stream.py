"""A thousand packets a second from one host of the lab to another, and for how long a fault on their way lost them.

Only lost packets tell of the way. Pauses between arrivals are also the machine's, so they are told beside it.
As a program: ``send FOLDER ADDRESS SECONDS`` and ``receive FOLDER COUNT`` run inside the hosts.
"""

import contextlib
import gc
import json
import socket
import struct
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from nfvportal.agent.probe_socket import SO_TIMESTAMPNS
from nfvportal.datapath.linux.realtime import REALTIME_PRIORITY, use_realtime
from nfvportal.lab.client import LabClient
from tests.support.waiting import wait_until

PORT: Final = 7000
EVERY_S: Final = 0.001
SILENCE_S: Final = 0.5  # after the last packet
SO_RCVBUFFORCE: Final = 33
BUFFER_BYTES: Final = 8 << 20  # holds every packet, however late the receiver reads them
NUMBER: Final = struct.Struct("!I")
# When each packet was sent, and when the receiver's kernel got it, in epoch seconds; ``None``: it was lost.
Packets = Sequence[tuple[float, float | None]]


def interruption_ms(packets: Packets) -> float:
    """Return how long packets were lost: from sending one that is lost until sending the next that arrives, summed up.

    At an even pace that is a millisecond per lost packet. If the sender paused meanwhile, it is the longest time that
    it may have been.
    """
    return 1000 * sum(
        after - sent_s
        for (sent_s, arrived_s), (after, _) in pairwise([*packets, (packets[-1][0] + EVERY_S, None)])
        if arrived_s is None
    )


def pause_ms(packets: Packets) -> float:
    """Return the longest time between two arrivals."""
    arrivals_s = sorted(arrived_s for _, arrived_s in packets if arrived_s is not None)
    return 1000 * max((later - earlier for earlier, later in pairwise(arrivals_s)), default=0.0)


def stream(
    lab: LabClient, sender: str, receiver: str, address: str, seconds: float, during: Callable[[], None]
) -> Packets:
    """Send from one host to another's address; call ``during`` once packets flow."""
    with TemporaryDirectory() as name, ThreadPoolExecutor(2) as pool:
        folder, program = Path(name), [sys.executable, "-m", "tests.benchmarks.stream"]

        def run(host: str, *arguments: str) -> Callable[[], Any]:
            running = pool.submit(
                lab.exec, host, [*program, arguments[0], name, *arguments[1:]], seconds + 30
            )
            wait_until((folder / arguments[0]).exists, f"{host} can {arguments[0]}", every_s=0.01)
            return lambda: json.loads(running.result()["stdout"])

        received = run(receiver, "receive", str(round(seconds / EVERY_S)))
        sent = run(sender, "send", address, str(seconds))
        during()
        sent_s, arrived_s = sent(), dict(received())
    return [(at_s, arrived_s.get(number)) for number, at_s in enumerate(sent_s)]


def send(folder: Path, address: str, seconds: str) -> list[float]:
    """Send numbered packets; return when each left. Whatever else runs here waits for it."""
    use_realtime(REALTIME_PRIORITY + 1)
    gc.disable()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.connect((address, PORT))
        (folder / "send").touch()
        sent_s, start_s = [], time.time()
        for number in range(round(float(seconds) / EVERY_S)):
            time.sleep(max(0.0, start_s + number * EVERY_S - time.time()))
            sent_s.append(time.time())
            with contextlib.suppress(OSError):  # then it is lost
                sender.send(NUMBER.pack(number))
    return sent_s


def receive(folder: Path, count: str) -> list[tuple[int, float]]:
    """Return the number of each packet that came, and when, by the kernel's clock."""
    arrived_s: list[tuple[int, float]] = []
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as receiver:
        with contextlib.suppress(PermissionError):
            receiver.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, BUFFER_BYTES)
        receiver.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        receiver.bind(("", PORT))
        (folder / "receive").touch()
        with contextlib.suppress(TimeoutError):
            while len(arrived_s) < int(count):
                packet, ancillary, _, _ = receiver.recvmsg(NUMBER.size, 64)
                receiver.settimeout(SILENCE_S)
                seconds, nanoseconds = struct.unpack("=qq", ancillary[0][2])
                arrived_s.append((NUMBER.unpack(packet)[0], seconds + nanoseconds / 1e9))
    return arrived_s


PROGRAMS: Final[dict[str, Callable[..., object]]] = {"send": send, "receive": receive}

if __name__ == "__main__":
    print(json.dumps(PROGRAMS[sys.argv[1]](Path(sys.argv[2]), *sys.argv[3:])))

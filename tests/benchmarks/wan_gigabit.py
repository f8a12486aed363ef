"""Part ``gigabit`` of suite ``wan``: one plain TCP connection through the proxy over two direct 1 Gbit/s links.

    host -- a-gw =(wan1, wan2)= b-gw -- server

The peer is kernel MPTCP from host to server, which the same gateways forward. The lab's emulated links are too slow for
this, so the links are veth pairs with offloads and a token bucket, and without added delay. CPU time is the whole
machine's: both gateways, the links, the sender and the receiver. Needs root.
"""

import contextlib
import os
import socket
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

from apps.wan.bonding.agent.proxy.relay import CONGESTION_CONTROL, IPPROTO_MPTCP
from nfvportal.datapath.linux.netlink import Netlink
from nfvportal.server.bench.rows import BenchOptions, Better, Row
from nfvportal.server.bench.steal import StealMeter, processors_may_halt
from tests.bed.network import at, private_namespaces
from tests.bed.offline import OfflineAgent
from tests.bed.offline_wan import add_direct_wan, wait_proxy
from tests.bed.wan_specs import ROLE
from tests.device.wan.agent.proxy_specs import HUB
from tests.support.waiting import PATIENCE_S
from tests.unit.wan.agent.specs import GATEWAY, HOST, PROXY

RATIO_GOAL = 0.8
RATE_BPS = 1_000_000_000
REPETITIONS, WARM_S, MEASURED_S = 5, 1.0, 3.0
BLOCK_BYTES = 1 << 20
SERVER = ("10.2.0.10", 5001)


class Transfer(NamedTuple):
    """Goodput, and the machine's busy cores per Gbit/s of it."""

    rate_gbps: float
    cores_per_gbps: float


def gigabit_rows(options: BenchOptions) -> list[Row]:
    """Return throughput and CPU time of the proxied connection and of kernel MPTCP, measured in turn."""
    count = options.repetitions or (1 if options.quick else REPETITIONS)
    rows = []
    with processors_may_halt(), gigabit_wan():
        for direction in ("upload", "download"):
            meter, run = StealMeter(), partial(transfer, is_upload=direction == "upload")
            proxied, kernel = zip(
                *[(run(socket.IPPROTO_TCP), run(IPPROTO_MPTCP)) for _ in range(count)], strict=True
            )
            row = partial(_row, detail=meter.facts() | ({"quick": True} if options.quick else {}))
            for name, runs in ((f"{direction}_proxied", proxied), (f"{direction}_kernel_mptcp", kernel)):
                rows.append(row(name, [each.rate_gbps for each in runs], "Gbit/s", "higher"))
                rows.append(
                    row(f"{name}_cpu_per_gbps", [each.cores_per_gbps for each in runs], "cores", "lower")
                )
            ratios = [ours.rate_gbps / peer.rate_gbps for ours, peer in zip(proxied, kernel, strict=True)]
            rows.append(row(f"{direction}_proxied_of_kernel", ratios, "ratio", "higher", RATIO_GOAL))
    return rows


def _row(
    figure: str,
    values: Sequence[float],
    unit: str,
    better: Better,
    goal: float | None = None,
    *,
    detail: dict[str, Any],
) -> Row:
    spread = (round(min(values), 3), round(max(values), 3))
    return Row(figure, round(median(values), 3), unit, goal, better, len(values), spread, detail)


def transfer(protocol: int, *, is_upload: bool) -> Transfer:
    """Measure one connection that the host opens, after its slow start.

    Raises:
        RuntimeError: the connection did not use both links.
    """
    before = _link_bytes()
    # The listener stays open, because further subflows join through it.
    with _socket("server", protocol) as listener, _socket("host", protocol) as client:
        listener.bind(SERVER)
        listener.listen()
        client.connect(SERVER)
        with ThreadPoolExecutor(1) as pool, listener.accept()[0] as accepted:
            accepted.settimeout(PATIENCE_S)
            sender, receiver = (client, accepted) if is_upload else (accepted, client)
            sending = pool.submit(_send, sender, WARM_S + MEASURED_S)
            _receive(receiver, WARM_S)
            began_s, busy_s = time.monotonic(), _busy_s()
            gigabits = _receive(receiver, PATIENCE_S) * 8 / 1e9
            result = Transfer(gigabits / (time.monotonic() - began_s), (_busy_s() - busy_s) / gigabits)
            sending.result()
    carried_bytes = [now - then for now, then in zip(_link_bytes(), before, strict=True)]
    if min(carried_bytes) < sum(carried_bytes) / 20:
        raise RuntimeError(f"a connection of protocol {protocol} used one link: {carried_bytes} bytes")
    return result


def _socket(node: str, protocol: int) -> socket.socket:
    with at(node):
        made = socket.socket(proto=protocol)
    made.settimeout(PATIENCE_S)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, CONGESTION_CONTROL)
    return made


def _link_bytes() -> list[int]:
    with at("a-gw"), Netlink() as kernel:
        counters = kernel.counters()
    links = (counters[link["interface"]] for link in GATEWAY["links"])
    return [link.rx_bytes + link.tx_bytes for link in links]


def _send(sender: socket.socket, duration_s: float) -> None:
    block, until_s = os.urandom(BLOCK_BYTES), time.monotonic() + duration_s
    while time.monotonic() < until_s:
        sender.sendall(block)
    sender.shutdown(socket.SHUT_WR)


def _receive(receiver: socket.socket, duration_s: float) -> int:
    """Return the bytes that arrive within a time, or until the stream ends."""
    block, until_s, total_bytes = bytearray(BLOCK_BYTES), time.monotonic() + duration_s, 0
    while time.monotonic() < until_s and (size_bytes := receiver.recv_into(block)):
        total_bytes += size_bytes
    return total_bytes


def _busy_s() -> float:
    user, nice, system, _, _, hard, soft = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + hard + soft) / os.sysconf("SC_CLK_TCK")


@contextlib.contextmanager
def gigabit_wan() -> Iterator[None]:
    """Run the four nodes with their roles, until the proxy takes connections."""
    branch, hub = (
        {
            **spec,
            "probe": GATEWAY["probe"],
            "links": [link | {"rate_bps": RATE_BPS} for link in spec["links"]],
        }
        for spec in ({**GATEWAY, "proxy": PROXY}, HUB)
    )
    roles = {
        "server": ("wan.host", {"addresses": []}),
        "b-gw": (ROLE, hub),
        "a-gw": (ROLE, branch),
        "host": ("wan.host", HOST),
    }
    with TemporaryDirectory() as folder, private_namespaces(), contextlib.ExitStack() as stack:
        add_direct_wan(f"rate {RATE_BPS}bit burst 256k latency 10ms")
        for machine, (role, spec) in roles.items():
            agent = stack.enter_context(OfflineAgent(machine, Path(folder, machine), machine))
            agent.want(role, spec)
            agent.start("--roles", role)
            agent.wait_applied()
        wait_proxy()
        yield

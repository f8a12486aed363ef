"""Part ``gigabit`` of suite ``wan``: one plain TCP connection through the proxy over two direct 1 Gbit/s links.

    host -- branch =(wan1, wan2)= hub -- server

The peer is kernel MPTCP from host to server, which the same gateways forward. The lab's emulated links are too slow for
this, so the links are veth pairs with offloads and a token bucket, and without added delay. CPU time is the whole
machine's: both gateways, the links, the sender and the receiver. Needs root.
"""

import asyncio
import contextlib
import os
import socket
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from apps.wan.agent.gateway import Gateway
from apps.wan.agent.host import Host
from apps.wan.agent.proxy.relay import CONGESTION_CONTROL, IPPROTO_MPTCP
from nfvportal.datapath.linux.netlink import Netlink
from nfvportal.server.bench.rows import BenchOptions, Better, Row
from nfvportal.server.bench.steal import StealMeter, processors_may_halt
from tests.device.wan.agent.proxy_specs import HUB, at
from tests.device.wan.agent.tunnel_bed import elsewhere, inside
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.wan.agent.specs import GATEWAY, HOST, PROXY, Context

RATIO_GOAL = 0.8
RATE_BPS = 1_000_000_000
REPETITIONS, WARM_S, MEASURED_S = 5, 1.0, 3.0
BLOCK_BYTES = 1 << 20
SERVER = ("10.2.0.10", 5001)


class Bed(NamedTuple):
    """The process that holds each node's namespace."""

    host: int
    branch: int
    hub: int
    server: int


class Transfer(NamedTuple):
    """Goodput, and the machine's busy cores per Gbit/s of it."""

    rate_gbps: float
    cores_per_gbps: float


def gigabit_rows(options: BenchOptions) -> list[Row]:
    """Return throughput and CPU time of the proxied connection and of kernel MPTCP, measured in turn."""
    count = options.repetitions or (1 if options.quick else REPETITIONS)
    rows = []
    with processors_may_halt(), gigabit_bed() as bed:
        for direction in ("upload", "download"):
            meter, run = StealMeter(), partial(transfer, bed, is_upload=direction == "upload")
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


def transfer(bed: Bed, protocol: int, *, is_upload: bool) -> Transfer:
    """Measure one connection that the host opens, after its slow start.

    Raises:
        RuntimeError: the connection did not use both links.
    """
    before = _link_bytes(bed)
    # The listener stays open, because further subflows join through it.
    with _socket(bed.server, protocol) as listener, _socket(bed.host, protocol) as client:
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
    carried_bytes = [now - then for now, then in zip(_link_bytes(bed), before, strict=True)]
    if min(carried_bytes) < sum(carried_bytes) / 20:
        raise RuntimeError(f"a connection of protocol {protocol} used one link: {carried_bytes} bytes")
    return result


def _socket(node: int, protocol: int) -> socket.socket:
    with at(node):
        made = socket.socket(proto=protocol)
    made.settimeout(PATIENCE_S)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, CONGESTION_CONTROL)
    return made


def _link_bytes(bed: Bed) -> list[int]:
    with at(bed.branch), Netlink() as kernel:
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
def gigabit_bed() -> Iterator[Bed]:
    """Run the four nodes with their roles, until the proxy takes connections."""
    branch, hub = (
        {
            **spec,
            "probe": GATEWAY["probe"],
            "links": [link | {"rate_bps": RATE_BPS} for link in spec["links"]],
        }
        for spec in ({**GATEWAY, "proxy": PROXY}, HUB)
    )
    roles = ((Host, HOST), (Gateway, branch), (Gateway, hub), (Host, {"addresses": []}))
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(elsewhere(partial(_serve, *role))) for role in roles]
        bed = Bed(*(pid for pid, _ in nodes))
        _wire(bed)
        for _, start in nodes:
            start()
        sockets, listener = Path(f"/proc/{bed.branch}/net/tcp"), " 00004E7F:12B1 "  # 127.78.0.0:4785
        wait_until(lambda: listener in sockets.read_text(), "the proxy takes connections")
        yield bed


def _serve(kind: type[Host | Gateway], spec: dict[str, Any], wait: Callable[[], object]) -> None:
    async def serve() -> None:
        role = kind(Context())
        try:
            await role.apply(spec)
            await asyncio.to_thread(wait)
        except Exception:  # the forked process would end without a message
            traceback.print_exc()
        finally:
            await role.close()

    asyncio.run(serve())


def _wire(bed: Bed) -> None:
    for link in GATEWAY["links"]:
        name = link["interface"]
        inside(bed.branch, f"ip link add {name} type veth peer name {name} netns {bed.hub}")
        for gateway, address in ((bed.branch, link["local"]), (bed.hub, link["peer"])):
            inside(
                gateway,
                f"ip address add {address}/30 dev {name}",
                f"ip link set {name} up",
                f"tc qdisc add dev {name} root tbf rate {RATE_BPS}bit burst 256k latency 10ms",
            )
    for gateway, host, networks in (
        (bed.branch, bed.host, ("10.1.1", "10.1.2")),
        (bed.hub, bed.server, ("10.2.0",)),
    ):
        inside(gateway, "ip link set lo up", f"ip link add lan0 up type veth peer name lan0 netns {host}")
        inside(gateway, *(f"ip address add {network}.1/24 dev lan0" for network in networks))
        inside(host, "ip link set lan0 up", f"ip address add {networks[0]}.10/24 dev lan0")
        inside(host, f"ip route add default via {networks[0]}.1")

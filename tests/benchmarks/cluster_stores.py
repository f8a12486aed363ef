"""Part ``stores``: etcd, plain Raft and assisted Raft through the SDK. The three clusters take turns."""

import tempfile
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from statistics import median, quantiles

from nfvportal.datapath.linux.syscalls import write_sysctls
from nfvportal.sdk import Store
from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.members import Members
from tests.bed.network import ip, private_namespaces
from tests.benchmarks.cluster_assist import _is_helped
from tests.support.store_requests import succeeds
from tests.support.waiting import wait_until

CLUSTERS = {
    "etcd": ("etcd",),
    "plain Raft": ("raft",),
    "assisted Raft": ("raft", "--kernel", "copies", "--kernel", "quorum"),
}
ROUNDS, REQUESTS, CLIENTS, WRITES_PER_CLIENT = 21, 100, 16, 15
VALUE = "v" * 64


def stores(options: BenchOptions) -> list[Row]:
    """Return each figure's median over the rounds, its quartiles, and its ratios to the peers in the same round."""
    figures = defaultdict(lambda: defaultdict(list))
    with private_namespaces(), ExitStack() as stack:
        beds, clients = {}, {}
        for index, (name, (backend, *flags)) in enumerate(CLUSTERS.items()):
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            names = [f"m{3 * index + number}" for number in (1, 2, 3)]
            beds[name] = bed = stack.enter_context(Members(folder, names, flags, backend))
            for member in names:
                # The kernel copies datagrams only to neighbours, so the router makes all members appear as such.
                write_sysctls({f"net/ipv4/conf/{member}/proxy_arp": "1"})
                ip(member, "route add 10.77.0.0/16 dev eth0")
                bed.server_start(member)
            clients[name] = [stack.enter_context(Store(bed.connection(one % 3))) for one in range(CLIENTS)]
            wait_until(partial(succeeds, clients[name][0].put, "ready", "yes"), "the cluster takes writes")
        assisted = beds["assisted Raft"].servers.values()
        wait_until(partial(_is_helped, assisted, "copies,quorum"), "the eBPF programs are loaded")
        for number in range(3 if options.quick else ROUNDS):
            for name, bed in beds.items():
                for figure, value in _measure(bed, clients[name], clients[name][number % 3]).items():
                    figures[figure][name].append(value)
    return [_row(*figure, name, values) for figure, values in figures.items() for name in CLUSTERS]


def _row(figure, unit, name, values):
    low, middle, high = quantiles(values[name])
    ratios = {
        f"of {peer}": round(
            median(own / other for own, other in zip(values[name], values[peer], strict=True)), 2
        )
        for peer in ("etcd", "plain Raft")
    }
    better = "higher" if unit == "1/s" else "lower"
    return Row(f"{figure}, {name}", middle, unit, None, better, len(values[name]), (low, high), ratios)


def _measure(bed, clients, store):
    for client in clients:
        client.put("key", VALUE)
    before_ms = _cpu_ms(bed)
    writes_ms = _times_ms(lambda: store.put("key", VALUE), REQUESTS)
    cpu_ms = _cpu_ms(bed) - before_ms
    reads_ms = _times_ms(lambda: store.get("key"), REQUESTS)
    with ThreadPoolExecutor(CLIENTS) as pool:
        began_s = time.perf_counter()
        list(pool.map(lambda one: _times_ms(partial(one.put, "key", VALUE), WRITES_PER_CLIENT), clients))
        rate = CLIENTS * WRITES_PER_CLIENT / (time.perf_counter() - began_s)
    with closing(store.watch("key")) as changes:
        next(changes)
        watched_ms = _times_ms(lambda: (store.put("key", VALUE), next(changes)), 11)
    return {
        ("write latency", "ms"): median(writes_ms),
        ("p99 write latency", "ms"): quantiles(writes_ms, n=100, method="inclusive")[-1],
        ("read latency", "ms"): median(reads_ms),
        ("write until a watch yields it", "ms"): median(watched_ms),
        (f"writes of {CLIENTS} clients", "1/s"): rate,
        ("members' CPU time per write", "ms"): cpu_ms / REQUESTS,
    }


def _times_ms(request, count):
    times_ms = []
    for _ in range(count):
        began_s = time.perf_counter()
        request()
        times_ms.append((time.perf_counter() - began_s) * 1e3)
    return times_ms


def _cpu_ms(bed):
    threads = (path for one in bed.servers.values() for path in Path(f"/proc/{one.pid}/task").iterdir())
    return sum(int((path / "schedstat").read_text().split()[0]) for path in threads) / 1e6

"""Part ``pipe`` of suite ``wan``: are two lines better than one? Downloads over five pairs of lines.

The settings are those of a new branch, and QoS. A line *alone* has none of them. Each measurement plays the start of
the LTE recordings, which are in the folder ``TRACES``. ngtcp2 and glorytun are used if they are on the ``PATH``.
"""

import contextlib
import os
import re
import shutil
import sys
import time
from functools import partial
from pathlib import Path
from statistics import median, quantiles

from nfvportal.lab.topology import LinkShape
from nfvportal.lab.traces import mean_rate_bps, read_trace
from nfvportal.server.bench.rows import BenchOptions, Row
from tests import CHECKOUT
from tests.bed.lines import line
from tests.bed.network import on
from tests.bed.offline_wan import HOST, link_states, wait_proxy
from tests.bed.traffic import open_socket
from tests.bed.wan_specs import SERVER
from tests.benchmarks import wan_pipe_clients as clients
from tests.benchmarks.wan_recordings import names_of
from tests.device.wan.agent.bonding import (
    BULK_PORT,
    HOST_6,
    HOSTS,
    LINES,
    SERVER_6,
    alone,
    bond,
    downloading,
    fetch_s,
    wan_on_lines,
)
from tests.support.waiting import wait_until

SIZES, REPETITIONS = (30_000, 300_000, 3_000_000), 3
WARM_S, MEASURED_S, PAUSE_S = 3.0, 7.0, 0.6
SHORT_GOAL, SUM_GOAL, LTE_SUM_GOAL = 0.9, 0.85, 0.75
RISE_GOAL_MS, USE_GOAL, RECOVERY_GOAL_S = 60.0, 0.8, 10.0
LTE_RTT_MS, LTE_QUEUE_BYTES = 50, 250_000
STEADY = {
    "equal": (line(20, 20), line(20, 20)),
    "unequal": (line(30, 20, 60), line(5, 150, 500)),
    "lossy": (line(20, 20), line(20, 20, loss=0.02)),
}


def lines_rows(options: BenchOptions) -> list[Row]:
    """Return the rows of all pairs of lines, and of a call on a line that slows down."""
    pairs, rows = STEADY | _recorded_pairs(), []
    if len(pairs) == len(STEADY):
        rows.append(Row("lte: not measured", None, "", goal=0.0, detail={"reason": "no recordings found"}))
    if not clients.has_quic():
        rows.append(
            Row("quic: not measured", None, "", goal=0.0, detail={"reason": "ngtcp2 is not installed"})
        )
    for name in ["unequal"] if options.quick else pairs:
        with (
            wan_on_lines(**dict(zip(LINES, pairs[name], strict=True))) as wan,
            clients.quic_server(SIZES) if clients.has_quic() else contextlib.nullcontext(),
        ):
            own = _pair_rows(name, wan, options.repetitions or REPETITIONS)
        sys.stderr.write("".join(f"wan {row.figure}: {row.value:.2f} {row.detail}\n" for row in own))
        rows += own
    return [*rows, *_call_rows()]


def _recorded_pairs():
    folder = Path(os.environ.get("TRACES") or CHECKOUT / "var" / "traces")
    phones = []
    for name in names_of(folder):
        trace = tuple(read_trace("TRACES", f"{name}.{way}", folder) for way in ("up", "down"))
        phones.append(LinkShape(mean_rate_bps(trace[1]), LTE_RTT_MS / 2, 0.0, LTE_QUEUE_BYTES, trace))
    phones.sort(key=lambda each: -each.rate_bps)
    return {"fibre_lte": (line(20, 20), phones[0]), "two_lte": tuple(phones[:2])} if phones[1:] else {}


def _mean_rates(wan):
    return {
        name: tuple(map(mean_rate_bps, shape.trace[::-1])) if shape.trace else (shape.rate_bps,) * 2
        for name, shape in wan.lines.shapes.items()
    }


def _wait_links(wan):
    wait_until(lambda: set(link_states(wan.branch).values()) <= {"up", "pausing", "lossy"}, "the links work")


def _rewind(wan):
    wan.lines.lay(**{name: shape for name, shape in wan.lines.shapes.items() if shape.trace})
    time.sleep(PAUSE_S)


def _mbps(wan, download):
    """Return the rate of a download, which is a context that yields a counter of bytes."""
    _rewind(wan)
    with download as count:
        time.sleep(WARM_S)
        before, began_s = count(), time.monotonic()
        time.sleep(MEASURED_S)
        return round(8e-6 * (count() - before) / (time.monotonic() - began_s), 2)


def _tcp(sources=(HOST,)):
    server = SERVER_6 if ":" in sources[0] else SERVER
    return downloading([open_socket("host", "tcp", each) for each in sources], (server, BULK_PORT))


def _times_s(wan, count):
    fetchers = {"tcp": fetch_s} | ({"quic": clients.quic_fetch_s} if clients.has_quic() else {})

    def once_s(fetch, size):
        _rewind(wan)
        return fetch(size)

    return {
        f"{kind}_{size // 1000}kB": median(once_s(fetch, size) for _ in range(count if size < 10**6 else 1))
        for kind, fetch in fetchers.items()
        for size in SIZES
    }


def _pair_rows(pair, wan, count):
    means = _mean_rates(wan)
    # A user enters what a cellular line reaches at its best.
    entered = {
        name: tuple(bps * (2 if wan.lines.shapes[name].trace else 1) for bps in means[name]) for name in LINES
    }
    tunnels, direct, quic = {}, {}, {}
    for name in reversed(LINES):
        alone(wan, "local", name, entered)
        wan.wait_providers(**{name: "up"})
        direct[name] = _mbps(wan, _tcp())
        alone(wan, "headquarters", name, entered)
        _wait_links(wan)
        tunnels[name] = _mbps(wan, _tcp())
        if clients.has_quic():
            quic[name] = _mbps(wan, clients.quic_downloads(8))
    alone_s = _times_s(wan, count)
    wan.configure(None)
    peers = {"kernel_mptcp": _mbps(wan, clients.kernel_mptcp())}
    if shutil.which("glorytun"):
        peers["glorytun"] = _mbps(wan, clients.glorytun(means))
    bond(wan, "headquarters", entered, has_qos=True)
    wait_proxy()
    _wait_links(wan)
    time.sleep(WARM_S)
    times_s = _times_s(wan, count)
    ours = {"tcp": _mbps(wan, _tcp()), "tcp_ipv6": _mbps(wan, _tcp([HOST_6]))}
    if clients.has_quic():
        ours["eight_quic"] = _mbps(wan, clients.quic_downloads(8))
    bond(wan, "local", entered, has_qos=True)
    wan.wait_providers(fiber="up", lte="up")
    hosts_mbps = _mbps(wan, _tcp(HOSTS))

    def of_sum(figure, mbps, alone, goal):
        detail = {"mbps": mbps, "alone_mbps": alone}
        return Row(
            f"{pair}_{figure}_of_sum", mbps / sum(alone.values()), "ratio", goal, "higher", detail=detail
        )

    def of_best(figure):
        detail = {"ms": round(1000 * times_s[figure]), "alone_ms": round(1000 * alone_s[figure])}
        ratio = alone_s[figure] / times_s[figure]
        return Row(f"{pair}_{figure}_of_best", ratio, "ratio", SHORT_GOAL, "higher", count, detail=detail)

    goal = LTE_SUM_GOAL if "lte" in pair else SUM_GOAL
    return [
        *map(of_best, times_s),
        *(of_sum(figure, mbps, quic if "quic" in figure else tunnels, goal) for figure, mbps in ours.items()),
        of_sum("twenty_hosts", hosts_mbps, direct, goal),
        *(of_sum(figure, mbps, tunnels, None) for figure, mbps in peers.items()),
    ]


def _call_ms(seconds):
    output = on("host", f"ping -n -Q 0xb8 -s 160 -i 0.02 -w {seconds} {SERVER}")
    return [float(each) for each in re.findall(r"time=([0-9.]+)", output)]


def _call_rows():
    """The only line falls from 25 to 5 Mbit/s under a download, and recovers. Its queue then holds a second."""
    rows = []
    for mode in ("headquarters", "local"):
        with wan_on_lines(fiber=line(25, 30, 200), lte=line(8, 40)) as wan:
            wan.lines.impair("lte", "blackhole")
            bond(wan, mode, has_qos=True)
            time.sleep(WARM_S)
            idle_ms = median(_call_ms(2))
            with _tcp() as count:

                def rate_bps(during, count=count):
                    before, began_s = count(), time.monotonic()
                    return during(), 8 * (count() - before) / (time.monotonic() - began_s)

                time.sleep(WARM_S)
                _, whole_bps = rate_bps(partial(time.sleep, WARM_S))
                wan.lines.impair("fiber", "rate", 5e6)
                time.sleep(3)
                delays_ms, slow_bps = rate_bps(partial(_call_ms, 12))
                wan.lines.impair("fiber")
                seconds = (
                    at for at in range(1, 31) if rate_bps(partial(time.sleep, 1))[1] >= 0.9 * whole_bps
                )
                recovery_s = next(seconds, None)
        rise_ms = quantiles(delays_ms, n=20)[-1] - idle_ms
        detail = {"before_mbps": round(whole_bps / 1e6, 1), "slowed_mbps": round(slow_bps / 1e6, 2)}
        rows += [
            Row(f"call_{mode}_rtt_rise_p95", rise_ms, "ms", RISE_GOAL_MS, detail={"pings": len(delays_ms)}),
            Row(f"call_{mode}_line_used", slow_bps / 5e6, "ratio", USE_GOAL, "higher", detail=detail),
            Row(f"call_{mode}_recovery", recovery_s, "s", RECOVERY_GOAL_S),
        ]
    return rows

"""Part ``cellular`` of suite ``wan``: a fibre and two recorded phones' links, live, between real gateways.

What ``replay`` computes is measured here. Two labs play the same recordings at the same time: in one the gateways act
on what links do, in the other they only watch. Transfers and cuts begin at the same point of the recordings in both.
Recordings as in ``wan_replay.py``; without them nothing is measured.
"""

import os
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path

import numpy as np

from nfvportal.lab.topology import TOPOLOGIES
from nfvportal.server.bench.rows import BenchOptions, Row
from nfvportal.server.bench.steal import StealMeter
from tests import CHECKOUT
from tests.benchmarks.wan_bed import GATEWAYS, HOST, WanBed, wan_bed
from tests.benchmarks.wan_recordings import names_of
from tests.benchmarks.wan_replay import ALARMS_PER_HOUR, GAP_OF_NOTHING, GOODPUT_OF_NOTHING
from tests.benchmarks.wan_replay_outcome import alarm_count

STEADY_BPS = 10_000_000
# Links of topology ``branch`` that play recordings, and their rates there.
PHONES = {"dsl": "20_000_000", "lte": "10_000_000"}
# The virtual subnet at home on the first phone, and the host's address there. Calls come from a site's default subnet.
CALLER_SUBNET, CALLER = 2, "10.1.2.10"
WARM_S, TRANSFER_S, CALL_S, CUT_S, HEALED_S = 4.0, 90.0, 25.0, 12.0, 4.0
# What a lab may take to start gateways and programs before a transfer.
STARTING_S = 10.0
PAYLOAD_SHARE = 1428 / 1514


@dataclass(frozen=True, slots=True)
class Transfer:
    """What one connection over all links delivered in order, its longest wait, and what each link carried."""

    goodput_bps: float
    stall_s: float
    carried_mbps: dict[str, float]


@dataclass(frozen=True, slots=True)
class Lived:
    """What one lab lived through.

    Args:
        whole, cut: a transfer while the phones only pause, and one while each dies for ``CUT_S``.
        gaps_ms: that one in a hundred of a call's exceeds, by load.
        told_count, alarm_count: failures that gateways told in ``watched_s`` without any, and alarms that follow.
        found_ms: of those cuts, see ``_found_ms``.
    """

    whole: Transfer
    cut: Transfer
    gaps_ms: dict[str, float]
    watched_s: float
    told_count: int
    alarm_count: int
    found_ms: list[tuple[float, float] | None]


def cellular_rows(options: BenchOptions) -> list[Row]:
    """Return goodput and a call's gaps beside doing nothing, false alarms, and how cuts are found, both ways."""
    folder = Path(os.environ.get("TRACES") or CHECKOUT / "var" / "traces").resolve()
    recordings = [folder / name for name in names_of(folder)] if folder.is_dir() else []
    if len(recordings) < len(PHONES):
        return [Row("cellular: not measured", None, "", goal=0.0, detail={"reason": "no recordings found"})]
    rows, meter = [], StealMeter()
    with tempfile.TemporaryDirectory(prefix="nfvcell-") as name, ThreadPoolExecutor(2) as pool:
        path = Path(name, "cellular-branch.yml")
        for there, back in (("up", "down"), ("down", "up")):
            path.write_text(_topology(recordings, there, back))
            live = partial(_live, path, 0.25 if options.quick else 1.0)
            rows += _rows(f"cellular_{there}", *pool.map(live, (True, False)))
    return [*rows, Row("cellular_host_steal", meter.facts()["steal_ratio"], "ratio")]


def _topology(recordings: Sequence[Path], there: str, back: str) -> str:
    """Return topology ``branch`` with a slower fibre, and recordings in place of its other links."""
    text = (TOPOLOGIES / "branch.yml").read_text().replace("queue_bytes: 75_000", "queue_bytes: 250_000")
    for rate, name in zip(PHONES.values(), recordings, strict=False):
        text = text.replace(f"rate_bps: {rate}", f"trace: {{ab: {name}.{there}, ba: {name}.{back}}}")
    return text.replace("rate_bps: 50_000_000", f"rate_bps: {STEADY_BPS}")


def _live(path: Path, time_share: float, is_acting: bool) -> Lived:
    with wan_bed(str(path), is_rerouting=is_acting) as bed:
        bed.make_default(CALLER_SUBNET)
        began_s = time.time()
        gaps_ms = {
            name: _gap_ms(bed, CALL_S * time_share, load)
            for name, load in (("idle", 0), ("half_loaded", 0.5))
        }
        bed.make_default(1)
        at_s, seconds = STARTING_S + 2 * CALL_S * time_share, TRANSFER_S * time_share
        whole = _transfer(bed, at_s, seconds, lambda: None)
        false = (
            time.time() - began_s,
            len(bed.failures(began_s)),
            sum(_alarm_count(bed, link) for link in PHONES),
        )
        found_ms: list[tuple[float, float] | None] = []
        cut = _transfer(
            bed,
            at_s + seconds + STARTING_S,
            len(PHONES) * (CUT_S + HEALED_S),
            lambda: found_ms.extend(_found_ms(bed, link) for link in PHONES),
        )
        return Lived(whole, cut, gaps_ms, *false, found_ms)


def _rows(name: str, ours: Lived, nothing: Lived) -> list[Row]:
    def of_nothing(figure: str, acting: Transfer, watching: Transfer) -> Row:
        detail = {"acting": asdict(acting), "watching": asdict(watching)}
        ratio = acting.goodput_bps / watching.goodput_bps
        return Row(
            f"{figure}_goodput_of_nothing", ratio, "ratio", GOODPUT_OF_NOTHING, "higher", detail=detail
        )

    told = {"told": ours.told_count, "seconds": round(ours.watched_s)}
    single_bps = STEADY_BPS * PAYLOAD_SHARE
    return [
        Row(f"{name}_goodput_of_single", ours.whole.goodput_bps / single_bps, "ratio", 1.0, "higher"),
        of_nothing(name, ours.whole, nothing.whole),
        of_nothing(f"{name}_cut", ours.cut, nothing.cut),
        *(Row(f"{name}_{load}_udp_gap_of_nothing", gap_ms / nothing.gaps_ms[load], "ratio", GAP_OF_NOTHING,
            detail={"gap_ms": gap_ms}) for load, gap_ms in ours.gaps_ms.items()),
        Row(f"{name}_alarms", 3600 * ours.alarm_count / ours.watched_s, "1/h", ALARMS_PER_HOUR, detail=told),
        Row(f"{name}_cuts_missed", ours.found_ms.count(None), "count", 0.0, detail={"found_left_ms": ours.found_ms}),
    ]  # fmt: skip


def _alarm_count(bed: WanBed, link: str) -> int:
    news = [
        (at_s, number, state in ("down", "hold_down"))
        for number, gateway in enumerate(GATEWAYS)
        for at_s, state in bed.states(gateway, link)
    ]
    return alarm_count(news, time.time())


def _gap_ms(bed: WanBed, seconds: float, load: float) -> float:
    """Return the 99th percentile of a call's gaps, beside a transfer at a share of the phone's slower direction."""
    shape = bed.topology.link("dsl").shape
    assert shape is not None
    rate_bps = int((shape.rate_bps or 0) * load)
    transfer = bed.flow("bulk", "tcp", "branch-host", seconds, local_address=CALLER, rate_bps=rate_bps)
    with (
        transfer if load else nullcontext(),
        bed.flow("voice", "udp", "branch-host", seconds, local_address=CALLER) as call,
    ):
        pass
    return 1000 * float(np.quantile(np.diff(call.arrivals().times_s), 0.99))


def _transfer(bed: WanBed, at_s: float, seconds: float, meanwhile: Callable[[], None]) -> Transfer:
    """Send from a point of the recordings on; ``meanwhile`` begins when the connection has warmed up."""
    began_s = next(
        link["counters"]["began_at_s"] for link in bed.lab.status()["links"] if link["name"] in PHONES
    )
    from_s, whole_s = began_s + at_s + WARM_S, WARM_S + seconds + 1
    _sleep_until(began_s + at_s)
    before = bed.carried_bytes()
    with bed.flow("bulk", "mptcp", "branch-host", whole_s, local_address=HOST) as running:
        _sleep_until(from_s)
        meanwhile()
    carried = {
        link: round(8e-6 * (size - before[link]) / whole_s, 2) for link, size in bed.carried_bytes().items()
    }
    bins = [
        (bin_s, size) for bin_s, size in running.arrivals().bins if size and 0 <= bin_s - from_s < seconds
    ]
    stall_s = np.diff([from_s, *(bin_s for bin_s, _ in bins), from_s + seconds]).max()
    return Transfer(round(8 * sum(size for _, size in bins) / seconds), round(float(stall_s), 2), carried)


def _sleep_until(at_s: float) -> None:
    time.sleep(max(0.0, at_s - time.time()))


def _found_ms(bed: WanBed, link: str) -> tuple[float, float] | None:
    """Cut a phone's link; return when that was found, and when all had left it. ``None``: nobody was told."""
    known = bed.failures(0)  # a failure has the time at which its silence began, which may be before the cut
    cut_s = float(bed.lab.fault(link, "blackhole")["at_s"])
    _sleep_until(cut_s + CUT_S)
    told = [each["data"] for each in bed.failures(0) if each not in known and each["data"]["link"] == link]
    bed.lab.clear(link)
    _sleep_until(cut_s + CUT_S + HEALED_S)
    if not told:
        return None
    return 1000 * (told[0]["detected_at_s"] - cut_s), 1000 * (told[0]["acted_at_s"] - cut_s)

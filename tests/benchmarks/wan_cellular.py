"""Part ``cellular`` of suite ``wan``: a fibre and two recorded phones' links, live, between real gateways.

What ``replay`` computes is measured here. Two labs play the same recordings at the same time: in one the gateways act
on what links do, in the other they only watch. Recordings as in ``wan_replay.py``; without them nothing is measured.
"""

import os
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import numpy as np

from nfvportal.bench.rows import BenchOptions, Row
from nfvportal.bench.steal import StealMeter
from nfvportal.lab.topology import TOPOLOGIES
from tests.benchmarks.wan_bed import GATEWAYS, HOST, WanBed, wait_for, wan_bed
from tests.benchmarks.wan_recordings import names_of
from tests.benchmarks.wan_replay import ALARMS_PER_HOUR, GAP_OF_NOTHING, GOODPUT_OF_NOTHING, ROOT
from tests.benchmarks.wan_replay_outcome import alarm_count

STEADY_BPS = 10_000_000
# Links of topology ``branch`` that play recordings, and their rates there.
PHONES = {"dsl": "20_000_000", "lte": "10_000_000"}
# The virtual subnet at home on the first phone, and the host's address there. Calls come from a site's default subnet.
CALLER_SUBNET, CALLER = 2, "10.1.2.10"
WARM_S, TRANSFER_S, CALL_S, CUT_S = 4.0, 90.0, 25.0, 12.0
PAYLOAD_SHARE = 1428 / 1514


@dataclass(frozen=True, slots=True)
class Lived:
    """What one lab lived through.

    Args:
        carried_mbps: by each link meanwhile.
        gaps_ms: that one in a hundred of a call's exceeds, by load.
        told_count, alarm_count: failures that gateways told in ``watched_s`` without any, and alarms that follow.
        found_ms: of real failures, see ``_found_ms``.
    """

    goodput_bps: float
    carried_mbps: dict[str, float]
    gaps_ms: dict[str, float]
    watched_s: float
    told_count: int
    alarm_count: int
    found_ms: list[tuple[float, float] | None]


def cellular_rows(options: BenchOptions) -> list[Row]:
    """Return goodput and a call's gaps beside doing nothing, false alarms, and how cuts are found, both ways."""
    folder = Path(os.environ.get("TRACES") or ROOT.parent / "shared" / "traces").resolve()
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
        goodput_bps, carried_mbps = _transfer(bed, TRANSFER_S * time_share)
        false = (
            time.time() - began_s,
            len(bed.failures(began_s)),
            sum(_alarm_count(bed, link) for link in PHONES),
        )
        found_ms = [_found_ms(bed, link) for link in PHONES if is_acting]
        return Lived(goodput_bps, carried_mbps, gaps_ms, *false, found_ms)


def _rows(name: str, ours: Lived, nothing: Lived) -> list[Row]:
    mbps = {"acting_mbps": ours.goodput_bps / 1e6, "watching_mbps": nothing.goodput_bps / 1e6}
    carried = {"acting_links_mbps": ours.carried_mbps, "watching_links_mbps": nothing.carried_mbps}
    told = {"told": ours.told_count, "seconds": round(ours.watched_s)}
    return [
        Row(f"{name}_goodput_of_single", ours.goodput_bps / (STEADY_BPS * PAYLOAD_SHARE), "ratio", 1.0, "higher"),
        Row(f"{name}_goodput_of_nothing", ours.goodput_bps / nothing.goodput_bps, "ratio", GOODPUT_OF_NOTHING,
            "higher", detail={**mbps, **carried}),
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


def _transfer(bed: WanBed, seconds: float) -> tuple[float, dict[str, float]]:
    """Return what one connection delivers in order over all links in bit/s, and what each carries in Mbit/s."""
    before, whole_s = bed.carried_bytes(), WARM_S + seconds + 1
    with bed.flow("bulk", "mptcp", "branch-host", whole_s, local_address=HOST) as running:
        pass
    carried = {
        link: round(8e-6 * (size - before[link]) / whole_s, 2) for link, size in bed.carried_bytes().items()
    }
    bins = [item for item in running.arrivals().bins if item[1]]
    from_s = bins[0][0] + WARM_S
    return 8 * sum(size for at_s, size in bins if from_s <= at_s < from_s + seconds) / seconds, carried


def _found_ms(bed: WanBed, link: str) -> tuple[float, float] | None:
    """Return when a phone's dead link was found, and when all had left it; ``None``: nobody was told within ``CUT_S``.

    The transfer is remembered, so the gateway that sent it lets subflows wait.
    """
    known = bed.failures(0)  # a failure has the time at which its silence began, which may be before the cut
    cut_s = float(bed.lab.fault(link, "blackhole")["at_s"])
    try:
        told = wait_for(
            lambda: [each for each in bed.failures(0) if each not in known and each["data"]["link"] == link],
            link,
            CUT_S,
        )
        found_ms, left_ms = (1000 * (told[0]["data"][key] - cut_s) for key in ("detected_at_s", "acted_at_s"))
        return found_ms, left_ms
    except TimeoutError:
        return None
    finally:
        bed.lab.clear(link)
        time.sleep(3)

"""Random sets of link failures without a portal: fallback routing, and the same sets under static routes alone."""

import socket
import struct
import time
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from random import Random
from statistics import median
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

from apps.cluster.engine.routes.planner import arborescence_routes
from nfvportal.datapath.linux import netlink
from nfvportal.datapath.linux.syscalls import set_interface_up
from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.network import at
from tests.bed.offline import OfflineAgent
from tests.bed.switches import Switches, connected_pairs
from tests.device.in_namespace import own_bed
from tests.support.waiting import wait_until
from tests.unit.cluster.engine.routes.networks import SIXTEEN_LINKS

SET_COUNT: Final = 104
FAILURES_MAX: Final = 8
STABLE_S: Final = 0.5
GIVE_UP_S: Final = 3.0
IDLE_S: Final = 3.0
RTM_DELQDISC: Final = 37
Faults = Mapping[str, str]  # link -> "carrier" or "silent"


class Outcome(NamedTuple):
    """The effect of one set. ``outage_ms``: from the first failure until no pair loses packets; ``None``: never."""

    pair_count: int
    lost_count: int
    outage_ms: float | None


def fallback(options: BenchOptions) -> list[Row]:
    """Fail 1 to 8 of 16 links between 8 switches, each by carrier loss or silently, in two networks in parallel."""
    rng, links = Random(options.seed), [link.name for link in SIXTEEN_LINKS.links]
    sets = [
        {
            link: rng.choice(("carrier", "silent"))
            for link in rng.sample(links, FAILURES_MAX - index % FAILURES_MAX)
        }
        for index in range(options.repetitions or (3 if options.quick else SET_COUNT))
    ]
    with ProcessPoolExecutor(2) as pool:
        (dynamic, rows), (static, static_rows) = pool.map(partial(_measure, sets), (True, False))
    rescued = [ours.outage_ms for ours, theirs in zip(dynamic, static, strict=True) if theirs.lost_count]
    return [
        *rows,
        _median("fallback: outage in the sets that static routes fail", rescued, "ms"),
        *static_rows,
    ]


def _measure(sets: Sequence[Faults], has_fallback: bool) -> tuple[list[Outcome], list[Row]]:
    outcomes, returns_s, pairs = [], [], connected_pairs(SIXTEEN_LINKS, ())
    routes = arborescence_routes(SIXTEEN_LINKS, 3)
    with (
        TemporaryDirectory() as folder,
        own_bed(),
        (switches := Switches(SIXTEEN_LINKS)).agents(
            Path(folder), routes, has_fallback=has_fallback
        ) as agents,
    ):
        wait_until(lambda: switches.delivered(pairs) == pairs, "all agents have started")
        began_s = _cpu_s(agents.values())
        time.sleep(IDLE_S)
        load = (_cpu_s(agents.values()) - began_s) / IDLE_S / len(agents)
        planned = switches.kernel_routes()
        for faults in sets:
            outcomes.append(_fail(switches, faults))
            _set_faults(switches, faults, is_failed=False)
            began_s = time.monotonic()
            wait_until(
                lambda: switches.kernel_routes() == planned, "the planned routes are back", every_s=0.25
            )
            returns_s.append(time.monotonic() - began_s)
    name, goal = ("fallback", 0) if has_fallback else ("static", None)
    lost, pair_count = [one.lost_count for one in outcomes], sum(one.pair_count for one in outcomes)
    return outcomes, [
        Row(
            f"{name}: sets that do not recover",
            sum(one.outage_ms is None for one in outcomes),
            "sets",
            goal,
            n=len(sets),
        ),
        Row(f"{name}: connected pairs that stay cut off", sum(lost), "pairs", goal, n=pair_count),
        _median(f"{name}: outage in the sets that recover", [one.outage_ms for one in outcomes], "ms"),
        _median(f"{name}: return to the planned routes", returns_s, "s"),
        Row(f"{name}: CPU of an idle agent", 100 * load, "% of a core"),
    ]


def _fail(switches: Switches, faults: Faults) -> Outcome:
    pairs = connected_pairs(SIXTEEN_LINKS, faults)
    began_s = time.monotonic()
    _set_faults(switches, faults, is_failed=True)
    clean_since_s = time.monotonic()
    while time.monotonic() - clean_since_s < STABLE_S:
        if lost := pairs - switches.delivered(pairs):
            clean_since_s = time.monotonic()
            if clean_since_s - began_s > GIVE_UP_S:
                return Outcome(len(pairs), len(lost), None)
    return Outcome(len(pairs), 0, 1000 * (clean_since_s - began_s))


def _set_faults(switches: Switches, faults: Faults, *, is_failed: bool) -> None:
    """Start or end faults. ``Switches.failed`` runs commands, which would spread simultaneous failures over time."""
    for link in (link for link in SIXTEEN_LINKS.links if link.name in faults):
        interface = switches.ports[link.a][link.name].interface
        if faults[link.name] == "carrier":
            with at(link.a):
                set_interface_up(interface, not is_failed)
            continue
        for end in (link.a, link.b):
            with at(end):
                _set_black_hole(interface, is_failed)


def _set_black_hole(interface: str, is_on: bool) -> None:
    """Discard all that an interface sends."""
    root = struct.pack("=BxxxiIII", 0, socket.if_nametoindex(interface), 0, netlink.ALL_BITS, 0)
    kind, flags = (netlink.RTM_NEWQDISC, netlink.NLM_CREATE) if is_on else (RTM_DELQDISC, 0)
    payload = root + netlink.pack_attribute(netlink.TCA_KIND, b"blackhole\0")
    with netlink.Netlink() as kernel:
        kernel.send_all([netlink.pack_message(kind, netlink.NLM_ACK | flags, payload)])


def _cpu_s(agents: Iterable[OfflineAgent]) -> float:
    threads = (path for agent in agents for path in Path(f"/proc/{agent.process.pid}/task").iterdir())
    return sum(int((thread / "schedstat").read_text().split()[0]) for thread in threads) / 1e9


def _median(figure: str, values: Sequence[float | None], unit: str) -> Row:
    known = [value for value in values if value is not None]
    if not known:
        return Row(figure, None, unit, n=0)
    return Row(figure, median(known), unit, n=len(known), spread=(min(known), max(known)))

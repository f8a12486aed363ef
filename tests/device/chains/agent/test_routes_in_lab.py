"""Several instances on the wire: connections keep theirs, in both directions, while buckets move under load."""

import sys
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from pathlib import Path

import pytest

from apps.chains.engine.hybrid import Nf, Series
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import UDP
from nfvportal.lab.bring_up import require_tools
from nfvportal.lab.isolation import probe_isolation
from tests.bed.rack import Rack, rack
from tests.device.chains.agent.rack_chains import ONE, PATIENT_US, RATE_PPS, TWO, chain_of
from tests.device.chains.agent.rack_replies import FIREWALL, GENERATOR, NAT, PUBLIC, SINK
from tests.support.chain_specs import Run
from tests.support.waiting import wait_until

FLOWS = 64
BY = ["src", "dst", "src_port", "dst_port"]
STATEFUL = chain_of(
    ("monitor", "monitor", {}),
    ("firewall", "firewall", {"default": "deny", "rules": [{"action": "allow", "src": f"{GENERATOR}/32"}]}),
    name="split",
)
TRANSLATING = chain_of(NAT, FIREWALL, name="edge")
ROUTES = [Series((Nf(0, ONE), Nf(1, ONE))), Series((Nf(0, TWO), Nf(1, ONE)))]

ECHO = (
    sys.executable,
    "-c",
    """
import pathlib, socket, sys
with socket.create_server(("", 8080)) as listening:
    pathlib.Path(sys.argv[1]).touch()
    connection = listening.accept()[0]
    while text := connection.recv(100):
        connection.sendall(text)
""",
)
ASK = (
    sys.executable,
    "-c",
    """
import pathlib, socket, sys, time
with socket.create_connection((sys.argv[1], 8080), 60) as connection:
    for place in sys.argv[2:]:
        connection.sendall(b"there?")
        assert connection.recv(100) == b"there?"
        pathlib.Path(sys.argv[2]).touch()
        while not pathlib.Path(sys.argv[3]).exists():
            time.sleep(0.02)
""",
)


@pytest.fixture(scope="module")
def lab() -> Iterator[Rack]:
    """The data centre, agents offline."""
    if reason := require_tools() or probe_isolation():
        pytest.skip(f"no lab: {reason}")
    with rack() as running:
        yield running


def run_of(epoch: int, buckets: list[int], *, is_remembered: bool = True, path: int = 7) -> Run:
    """Return an epoch with two routes."""
    split = {"buckets": buckets, "by": BY, "is_remembered": is_remembered}
    return Run(STATEFUL, ROUTES, path=path, epoch=epoch, has_replies=True, split=split, timeout_us=PATIENT_US)


def translating_run(epoch: int) -> Run:
    """Return an epoch with two translators of one public address, which would give a connection different ports.

    All buckets move with each epoch.
    """
    split = {"buckets": [epoch % 2, 1 - epoch % 2] * 128, "by": ["dst", "dst_port"], "is_remembered": True}
    params = {(0, route): {**NAT[2], "port_low": 20_000 * (1 + route)} for route in (0, 1)}
    return Run(
        TRANSLATING,
        ROUTES,
        path=9,
        epoch=epoch,
        has_replies=True,
        params=params,
        split=split,
        timeout_us=PATIENT_US,
    )


def active_epoch(lab: Rack, path: int) -> int:
    """Return the epoch that the classifier last switched a path to."""
    events = lab.agents["dc-classifier"].events("chains.epoch_active")
    return [event["epoch"] for event in events if event["path"] == path][-1]


@pytest.mark.parametrize("is_remembered", [True, False], ids=["connections stay", "buckets move whole"])
@pytest.mark.long(unless=["connections stay"])
def test_buckets_move_under_load_without_a_lost_or_reordered_packet(lab: Rack, is_remembered: bool) -> None:
    path = 7 + is_remembered
    ends = bytes((10, 9, 0, 10)), bytes((10, 9, 0, 20))
    frames = [
        build_frame(FrameParts(*ends, UDP, number.to_bytes(4, "big"), 1000 + number % FLOWS, 9000))
        for number in range(3 * RATE_PPS)
    ]
    epochs = [
        run_of(number, buckets, is_remembered=is_remembered, path=path)
        for number, buckets in enumerate(([0] * 256, [0, 1] * 128, [1] * 256), 1)
    ]
    lab.install(epochs[:1])
    with lab.sending(frames, RATE_PPS, due=len(frames)) as answer:
        for before, after in pairwise(epochs):
            lab.install([before, after], active=before.epoch)
            lab.install([before, after], active=after.epoch)
            # The classifier switches when the old epoch has drained; until then the servers must keep it.
            wait_until(lambda epoch=after.epoch: active_epoch(lab, path) == epoch, "the new epoch is active")
            lab.install([after])
    found = defaultdict(list)
    for frame in answer["frames"]:
        found[frame[34:36]].append(frame)
    wanted = defaultdict(list)
    for frame in frames:
        wanted[frame[34:36]].append(frame)
    lost = sorted(int.from_bytes(frame[-4:]) for frame in {*frames} - {*answer["frames"]})
    assert not lost, f"{len(lost)} lost, from {lost[0]} to {lost[-1]}; the sink dropped {answer['overflow']}"
    assert found == wanted
    lab.install([])


def test_connections_keep_their_translator_while_their_buckets_move(lab: Rack) -> None:
    lab.lab.exec("dc-sink", ["ip", "route", "add", f"{PUBLIC}/32", "via", GENERATOR])
    lab.install([translating_run(1)])
    places = {name: Path(lab.directory, name) for name in ("listens", "asked", "moved")}
    with ThreadPoolExecutor() as pool:
        serving = pool.submit(lab.lab.exec, "dc-sink", [*ECHO, str(places["listens"])], 90)
        wait_until(places["listens"].exists, "the server listens")
        asking = pool.submit(
            lab.lab.exec, "dc-generator", [*ASK, SINK, str(places["asked"]), str(places["moved"])], 90
        )
        wait_until(places["asked"].exists, "a connection is there")
        lab.install([translating_run(1), translating_run(2)])
        lab.install([translating_run(2)])
        places["moved"].touch()
        assert [one.result()["exit_code"] for one in (asking, serving)] == [0, 0]
    lab.install([])

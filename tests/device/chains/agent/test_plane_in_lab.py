"""The data plane in the lab's data centre: every byte as in the sequential chain, whatever happens meanwhile."""

import os
import signal
import sys
import time
from collections.abc import Iterator

import pytest

from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.chain import Chain, NfInstance
from apps.chains.engine.hybrid import Copy, Nf, Node, Parallel, Series
from nfvportal.lab.bring_up import require_tools
from nfvportal.lab.isolation import probe_isolation
from tests.bed.rack import NO_MORE_S, Rack, nf_pids, rack
from tests.device.chains.agent.rack_chains import (
    BALANCER,
    HYBRID,
    NORTH_SOUTH,
    ONE,
    PATIENT_US,
    RATE_PPS,
    THREE,
    TWO,
    chain_of,
    expected,
    frames_of,
)
from tests.support.chain_specs import SERVERS, Run, classifier_spec, in_sequence
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def lab() -> Iterator[Rack]:
    """The data centre, agents offline."""
    if reason := require_tools() or probe_isolation():
        pytest.skip(f"no lab: {reason}")
    with rack() as running:
        yield running


WIDE = chain_of(
    ("ids", "ids", {"signatures": [{"name": "attack", "pattern": "attack"}]}),
    ("monitor", "monitor", {}),
    ("balancer", "load_balancer", BALANCER),
    name="wide",
)
ALL_AT_ONCE = Parallel((Nf(0, ONE), Nf(1, TWO), Nf(2, THREE)), (Copy.SHARED, Copy.HEADER, Copy.FULL), ONE)


@pytest.mark.parametrize(
    ("chain", "root"),
    [(WIDE, ALL_AT_ONCE), (NORTH_SOUTH, in_sequence(NORTH_SOUTH, TWO))],
    ids=["three at once", "in sequence"],
)
@pytest.mark.long(unless=["three at once"])
def test_what_comes_out_is_what_the_sequential_chain_makes(lab: Rack, chain: Chain, root: Node) -> None:
    lab.install([Run(chain, root, timeout_us=PATIENT_US)])
    frames = frames_of(1500, seed=1)
    lab.assert_output(frames, RATE_PPS, expected(chain, frames))
    lab.install([])


def test_tagged_frames_keep_their_tags(lab: Rack) -> None:
    lab.install([Run(NORTH_SOUTH, HYBRID, timeout_us=PATIENT_US)])
    plain = frames_of(60, seed=9)
    tags = (b"", b"\x81\x00\x00\x07", b"\x88\xa8\x00\x09\x81\x00\x00\x07")
    frames = [frame[:12] + tags[number % 3] + frame[12:] for number, frame in enumerate(plain)]
    lab.assert_output(frames, RATE_PPS, expected(NORTH_SOUTH, frames))
    lab.install([])


def test_one_group_frame_serves_all_servers(lab: Rack) -> None:
    run = Run(WIDE, ALL_AT_ONCE, timeout_us=PATIENT_US)
    mirror = run.table.first
    # Mirrored at the classifier, so all three servers are remote; the bridge floods the group.
    lab.install([Run(WIDE, ALL_AT_ONCE, timeout_us=PATIENT_US, groups={str(mirror): "03:00:00:07:01:01"})])
    frames = frames_of(1000, seed=2)
    lab.assert_output(frames, RATE_PPS, expected(WIDE, frames))
    lab.install([])


def test_a_killed_network_function_changes_no_byte_and_loses_none(lab: Rack) -> None:
    lab.install([Run(NORTH_SOUTH, HYBRID, timeout_us=PATIENT_US)])
    frames = frames_of(6000, seed=3)
    killed = set()
    wanted = expected(NORTH_SOUTH, frames)
    with lab.sending(frames, RATE_PPS, idle_s=NO_MORE_S, due=len(wanted)) as answer:
        deadline_s = time.monotonic() + 1.5
        while time.monotonic() < deadline_s:
            for server in (ONE, TWO, THREE):
                killed |= kill_workers(lab, server)
            time.sleep(0.4)
    assert len(killed) >= 3
    assert answer["frames"] == wanted
    wait_until(lambda: len(server_events(lab, "chains.nf_restarted")) >= len(killed), "each is reported")
    lab.install([])


def server_events(lab: Rack, name: str) -> list[dict]:
    return [event for server in SERVERS for event in lab.agents[server].events(name)]


def kill_workers(lab: Rack, server: str) -> set[tuple[str, int]]:
    """Kill every network function's process of a server; return who they were."""
    pids = nf_pids(lab.lab, server)
    for pid in pids:
        lab.lab.exec(server, ["kill", f"-{signal.SIGKILL.value}", pid])
    return {(server, int(pid)) for pid in pids}


def test_a_new_epoch_takes_over_under_traffic_without_loss(lab: Rack) -> None:
    first = Run(NORTH_SOUTH, in_sequence(NORTH_SOUTH, ONE), epoch=1, timeout_us=PATIENT_US)
    # The stateful ones stay where they are: a process keeps its state across epochs.
    beside = Series((Parallel((Nf(0, ONE), Nf(1, ONE)), (Copy.SHARED, Copy.SHARED), ONE), Nf(2, ONE)))
    second = Run(NORTH_SOUTH, beside, epoch=2, timeout_us=PATIENT_US)
    lab.install([first])
    frames = frames_of(6000, seed=4)
    wanted = expected(NORTH_SOUTH, frames)
    with lab.sending(frames, RATE_PPS, idle_s=NO_MORE_S, due=len(wanted)) as answer:
        lab.install([first, second], active=2)
        wait_until(
            lambda: (
                [event["epoch"] for event in lab.agents["dc-classifier"].events("chains.epoch_active")][-1]
                == 2
            ),
            "the second epoch is active",
        )
        lab.install([second])
    switched = lab.agents["dc-classifier"].events("chains.epoch_active")[-1]
    assert switched["lost"] == 0
    assert answer["frames"] == wanted
    lab.install([])


@pytest.mark.parametrize("wait_us", [4000, 8000], ids=["they wait in the ring", "a backlog: they are held"])
def test_packets_do_not_overtake_when_a_chain_is_taken_away(lab: Rack, wait_us: int) -> None:
    slow = chain_of(
        ("first", "waiter", {"wait_us": wait_us}), ("second", "waiter", {"wait_us": 4000}), name="slow"
    )
    run = Run(slow, in_sequence(slow, ONE), timeout_us=PATIENT_US)
    lab.install([run])
    frames = frames_of(600, seed=8)
    before = lab.agents["dc-classifier"].state("chains.classifier")["flows"]["7"].get("out", 0)
    with lab.sending(frames, 200, idle_s=NO_MORE_S, due=len(frames)) as answer:
        wait_until(lambda: out_count(lab) > before + 50, "packets come out")
        spec = classifier_spec([run])
        lab.apply("dc-classifier", "chains.classifier", {**spec, "rules": [], "active": {}})
        wait_until(
            lambda: lab.agents["dc-classifier"].events("chains.epoch_active")[-1]["epoch"] == 0,
            "the path is empty",
        )
    assert answer["frames"] == frames
    lab.install([])


def out_count(lab: Rack) -> int:
    """Return how many packets came out of the path, as the classifier last told."""
    samples = lab.agents["dc-classifier"].batches("chains.classifier")
    return int(samples[-1]["out"][0]) if samples else 0


def test_a_traced_packet_tells_its_way(lab: Rack) -> None:
    trace = {"path": 7, "count": 1, "nonce": f"n{os.getpid()}"}
    lab.install([Run(NORTH_SOUTH, HYBRID, timeout_us=PATIENT_US)], trace=trace)
    lab.pass_through(frames_of(50, seed=5), RATE_PPS, idle_s=0, due=1)
    (told,) = wait_until(lambda: lab.agents["dc-classifier"].events("chains.trace"), "the packet is traced")
    assert told["nonce"] == trace["nonce"]
    assert told["fate"] in ("released", "dropped")

    def hops():
        return {
            (server, hop["kind"], hop["nf_index"])
            for server in SERVERS
            for hop in lab.agents[server].events("chains.trace_hop")
            if hop["packet_id"] == told["packet_id"] and hop["kind"] in ("nf", "merge")
        }

    wanted = {(ONE, "nf", 0), (TWO, "nf", 1), (THREE, "nf", 2), (ONE, "merge", None)}
    wait_until(lambda: hops() == wanted, "each NF and the merge report it")
    lab.install([])


def test_an_undeclared_write_is_caught_and_no_such_packet_leaves(lab: Rack) -> None:
    liar = CATALOGUE["header_enrichment"]
    chain = Chain(
        "lying",
        (
            NfInstance(
                "marker", "header_enrichment", CATALOGUE["monitor"].profile, liar.service, {"default": 46}
            ),
            NfInstance("monitor", "monitor", CATALOGUE["monitor"].profile, liar.service),
            NfInstance("other", "monitor", CATALOGUE["monitor"].profile, liar.service),
        ),
        rate_pps=100,
    )
    root = Parallel((Nf(0, ONE), Nf(1, TWO), Nf(2, TWO)), (Copy.SHARED, Copy.FULL, Copy.FULL), ONE)
    lab.install([Run(chain, root, timeout_us=PATIENT_US, is_checked=True)])
    plain = [frame for frame in frames_of(400, seed=6) if frame[12:14] == b"\x08\x00" and not frame[15]]
    found, _ = lab.pass_through(plain, 500, idle_s=0.5) if plain else ([], 0.0)
    assert found == []
    caught = wait_until(lambda: server_events(lab, "chains.undeclared_write"), "the write is reported")
    assert {one["field"] for one in caught} == {"ip_tos"}
    lab.install([])


def test_frames_that_mean_nothing_are_counted_and_do_no_harm(lab: Rack) -> None:
    lab.install([Run(NORTH_SOUTH, HYBRID, timeout_us=PATIENT_US)])
    noise = (
        "import os, random, socket\n"
        "link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW); link.bind(('fabric', 0))\n"
        "mac = bytes.fromhex('020900000101'); rng = random.Random(1)\n"
        "head = mac + link.getsockname()[4] + b'\\x89\\x4f'\n"
        "for _ in range(300): link.send(head + rng.randbytes(rng.randrange(1, 80)))\n"
    )
    done = lab.lab.exec(TWO, [sys.executable, "-c", noise])
    assert done["exit_code"] == 0, done
    frames = frames_of(500, seed=7)
    lab.assert_output(frames, RATE_PPS, expected(NORTH_SOUTH, frames))
    lab.install([Run(NORTH_SOUTH, HYBRID, epoch=2, timeout_us=PATIENT_US)])
    counters = lab.agents[ONE].state("chains.server")["counters"]
    assert sum(count for name, count in counters.items() if name.startswith(("malformed", "unknown"))) >= 290
    lab.install([])

"""Hosted network functions whose process is killed at any moment: each packet is done once, whole."""

import os
import random
import select
import signal
import time
from collections.abc import Iterator

import pytest

from apps.chains.agent.hosts.base import STILL_S
from apps.chains.engine.nfs.network_function import state_digest
from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.packets.packet import parse
from apps.chains.formats.device_spec import NfSpec
from tests.support.slots import SlotBench
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.chains.engine.nf_cases import PARAMS, timed_frames

FRAMES = timed_frames(7, 4000)


@pytest.fixture(params=["monitor", "firewall", "load_balancer", "ips", "url_filter", "vpn", "rate_limiter"])
def bench(request: pytest.FixtureRequest) -> Iterator[SlotBench]:
    """One function."""
    made = SlotBench(NfSpec(request.param, request.param, PARAMS[request.param], 1, {1: 0}))
    yield made
    made.host.close()


def made_of(type: str, count: int) -> tuple[list[bytes | None], str]:
    """Return what the first packets must become, and the digest of the state after them."""
    twin, expected = make_nf(type, PARAMS[type]), []
    for at_us, frame in FRAMES[:count]:
        packet = parse(frame)
        expected.append(bytes(packet.data) if twin.process(packet, at_us) else None)
    return expected, state_digest(twin.state())[0].hex()


def test_kills_change_no_byte_and_no_state(bench: SlotBench) -> None:
    rng, kills = random.Random(1), 0
    for first in range(0, len(FRAMES), 100):
        bench.submit(FRAMES[first : first + 100])
        if first % 1000 == 500:
            wanted = min(len(bench.done) + rng.randrange(300), first)

            def is_due(wanted: int = wanted, kills: int = kills) -> bool:
                bench.work()
                return len(bench.done) >= wanted and bench.nf.counters["restarts"] == kills

            wait_until(is_due, "packets are done, by a process that runs")
            bench.kill()
            kills += 1
    expected, digest = made_of(bench.nf.spec.type, len(FRAMES))
    assert bench.finish() == expected
    told = bench.state("last")
    assert (told["digest"], told["packets"]) == (digest, len(FRAMES))
    assert bench.nf.counters["restarts"] == kills >= 3


def test_the_state_is_that_between_the_packets_before_and_those_after(bench: SlotBench) -> None:
    bench.submit(FRAMES[:1000])
    bench.nf.ask_state("first")
    bench.kill()
    bench.submit(FRAMES[1000:2000])
    told = [bench.state("second"), bench.told("nf_state")[0]]
    assert [(one["nonce"], one["packets"], one["digest"]) for one in told] == [
        (nonce, count, made_of(bench.nf.spec.type, count)[1])
        for nonce, count in (("second", 2000), ("first", 1000))
    ]


def test_a_new_process_wakes_the_forwarder_although_the_last_signal_was_never_read(bench: SlotBench) -> None:
    assert select.select([bench.host.bell], [], [], PATIENCE_S)[0]
    bench.host.reap()
    bench.host.open()
    bench.submit(FRAMES[:10])
    assert select.select([bench.host.bell], [], [], PATIENCE_S)[0]


def test_closing_answers_what_was_asked(bench: SlotBench) -> None:
    bench.nf.ask_state("asked")
    bench.host.close()
    assert [data["digest"] for data in bench.told("nf_state")] == [""]


def test_a_write_that_was_not_declared_is_told() -> None:
    bench = SlotBench(NfSpec("liar", "vpn", PARAMS["vpn"], 1, {1: 0}, frozenset()))
    bench.submit(FRAMES[:100])
    bench.finish()
    assert {data["field"] for data in bench.told("undeclared_write")} >= {"payload"}
    bench.host.close()


def test_a_process_that_stands_still_is_named_and_replaced(bench: SlotBench) -> None:
    stopped, now_s = bench.host.pid, round(time.monotonic())  # whole, so that differences are exact
    os.kill(stopped, signal.SIGSTOP)
    bench.host.check(now_s + 100)
    bench.submit(FRAMES[:100])
    bench.host.check(now_s + 100 + STILL_S)
    assert bench.host.pid == stopped, "it may still be at work"
    bench.host.check(now_s + 101 + STILL_S)
    assert bench.host.pid != stopped
    assert bench.finish() == made_of(bench.nf.spec.type, 100)[0]
    assert [data["reason"] for data in bench.told("nf_restarted")] == ["it was unresponsive"]

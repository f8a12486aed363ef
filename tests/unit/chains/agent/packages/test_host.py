"""NFs from packages in their processes: what happens to packets, and what is reported, when they misbehave."""

import json
import random
import time

import pytest

from apps.chains.agent.fast.slots import Queue
from apps.chains.agent.hosts.packages.views import VIEWS_MAX
from apps.chains.engine.fields import Field
from apps.chains.engine.packets.capture_file import read_pcap
from apps.chains.formats.device_spec import NfSpec
from tests import CHECKOUT
from tests.device.chains.agent.programs.program_chain import passes_probe
from tests.support.nf_packages import BROKEN, FAULTY, write_distribution
from tests.support.subflows import Peers, Subflow
from tests.unit.chains.agent.packages.package_bench import BAD, GOOD, PATIENT_S, Bench, frame
from tests.unit.chains.agent.programs.traffic import Connection


@pytest.fixture
def start(tmp_path, monkeypatch):
    write_distribution(tmp_path, FAULTY | BROKEN | {"sampler": "faulty_nfs:Sampler"})
    monkeypatch.syspath_prepend(tmp_path)
    benches = []

    def started(type, params=None, **plan):
        allowed = {"writes": frozenset(), "may_drop": False} if type == "passive" else {}
        benches.append(Bench(NfSpec("web/guard", type, params or {}, 1, {1: 0}, **allowed | plan)))
        return benches[-1]

    yield started
    for bench in benches:
        bench.host.close()


FAILURES = [
    ("raise", "raised KeyError: 'on\\x00purpose' (faulty_nfs.py, line"),
    ("exit", "raised SystemExit"),
    ("none", "process must return a Verdict or a Reply, not None"),
    ("crash", "crashed: its process ended on signal 9"),
]


@pytest.mark.parametrize(("fault", "reason"), FAILURES)
def test_a_failure_costs_only_its_packet(start, fault, reason):
    active, passive, clean = (
        start("filter", {"fault": fault}),
        start("passive", {"fault": fault}),
        start("filter"),
    )
    assert active.run(GOOD, BAD, GOOD) == [frame(tos=1), None, frame(tos=2)]
    assert passive.run(GOOD, BAD, GOOD) == [GOOD, BAD, GOOD]
    for bench, effect in ((active, "are dropped"), (passive, "pass uninspected")):
        (message,) = bench.reasons()
        assert reason in message
        assert effect in message
    clean.run(GOOD, GOOD)
    assert active.state("now")["digest"] == clean.state("now")["digest"]


def test_state_and_counters_survive_a_kill(start):
    bench = start("filter", {"fault": "state"})  # changes more entries than the journal holds
    assert bench.run(GOOD, BAD) == [frame(tos=1), frame(8023, 1)]
    bench.kill()
    assert bench.run(BAD, GOOD) == [frame(8023, 2), frame(tos=2)]
    assert bench.counters() == {"seen": 4}


def test_a_hang_is_ended_and_the_nf_resumes(start):
    bench = start("filter", {"fault": "hang"})
    bench.submit([(0, GOOD), (0, BAD)])
    bench.until(lambda: bench.host.memory.get(Queue.done) == 1 and bench.host.is_ready)
    bench.work()
    bench.host.still_s = 0
    bench.host.check(time.monotonic())
    bench.host.still_s = PATIENT_S
    assert bench.finish() == [frame(tos=1), None]
    assert "hung on a packet" in bench.reasons()[0]
    bench.until(lambda: bench.nf.status()["is_started"])
    assert bench.run(GOOD) == [frame(tos=2)]


def test_a_crash_loop_does_not_hold_up_traffic(start):
    bench = start("passive", {"fault": "crash"})
    assert bench.run(*[BAD] * 2000) == [BAD] * 2000
    assert bench.nf.counters["restarts"] < 100


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ("write", "writes dst_port"),
        ("read", "reads payload"),
        ("drop", "drops packets"),
        ("state", "keeps state"),
    ],
)
def test_one_undeclared_action_is_named_and_changes_no_packet(start, fault, reason):
    bench = start("passive", {"fault": fault})
    assert bench.run(GOOD, BAD) == [GOOD, BAD]
    assert bench.reasons()[0].startswith(f"{reason}, which its action profile does not declare")


def test_the_plan_limits_a_package_that_was_upgraded(start):
    bench = start("filter", writes=frozenset())
    assert bench.run(GOOD) == [GOOD]
    assert "writes ip_tos" in bench.reasons()[0]
    bench.nf.spec = NfSpec("web/guard", "filter", {}, 1, {2: 0}, frozenset({Field.IP_TOS}))
    bench.host.hold([bench.nf], [])
    assert bench.run(GOOD) == [frame(tos=2)]


@pytest.mark.parametrize(
    ("type", "params", "reason"),
    [
        ("no_import", {}, "No module named 'a_missing_library' (no_import.py, line 2)"),
        ("import_crash", {}, "exited with status 7"),
        ("removed", {}, "the NF type removed is not installed"),
        ("filter", {"port": "x"}, "params.port: must be a whole number"),
        ("passive", {"at_start": "reject"}, "params.at_start: is not acceptable"),
    ],
)
def test_an_nf_that_does_not_start(start, type, params, reason):
    bench = start(type, params)
    assert bench.run(GOOD) == [GOOD if type == "passive" else None]
    assert reason in bench.reasons()[0]


def test_a_setup_that_hangs(start):
    bench = start("passive", {"at_start": "hang"})
    bench.host.check(time.monotonic() + 16)
    assert bench.run(GOOD) == [GOOD]
    assert "took more than 15 s" in bench.reasons()[0]


def test_views_per_flow_never_wait_and_are_bounded(start):
    bench = start("asker")
    assert bench.run(GOOD) == [GOOD]
    (key,) = bench.until(bench.host.wanted_views)
    assert json.loads(key) == ["mptcp.connection", {"src_port": 1000}]
    assert bench.until(lambda: bench.told("nf_event"))[0]["details"] == {"port": 1000}
    bench.host.board.write({key: {"value": {"is_blocked": True}, "at_s": 1}})
    others = [frame(src_port=port) for port in range(1, 500)]
    assert bench.run(*others, GOOD) == [*others, None]
    bench.until(lambda: len(bench.host.wanted_views()) == VIEWS_MAX)
    assert bench.counters()["events_suppressed"] > 400
    bench.kill()
    assert bench.run(GOOD) == [None]


def test_an_mptcp_aware_package_finds_a_split_marker(start):
    with (CHECKOUT / "tests/system/package/split-2-subflows.pcap").open("rb") as file:
        frames = [one for _, one in read_pcap(file)]
    assert None not in start("searcher", {"marker": "NFVPORTAL-TEST-MARKER-0001"}).run(*frames)
    aware = start("searcher", {"marker": "NFVPORTAL-TEST-MARKER-0001"}, reassembly="inline")
    assert None in aware.run(*frames)
    alert = aware.until(lambda: aware.told("nf_alert"))[0]
    assert (alert["severity"], alert["rule_id"], len(alert["subflows"])) == ("high", "7", 2)


def test_an_nf_that_got_no_packet_does_not_claim_to_drop_any(start):
    assert start("no_import").reasons()[0].endswith("No packet has reached it.")


@pytest.mark.parametrize("reassembly", ["", "inline"])
@pytest.mark.parametrize("is_allowed", [False, True])
def test_a_released_connection_skips_the_nf_until_its_ports_are_used_again(start, is_allowed, reassembly):
    bench = start("sampler", {"releases_flows": is_allowed}, reassembly=reassembly)
    first, second = Connection(1), Connection(2)
    bench.run(first.send(b"DONE"), second.send(b"DONE, but BAD"), second.send(b"DONE"))
    bench.kill()
    assert [bool(one) for one in bench.run(first.send(b"BAD", True), second.send(b"BAD"))] == [
        is_allowed,
        False,
    ]
    assert [passes_probe(bench, one.send(b"")) for one in (first, second)] == [is_allowed, False]
    assert bench.run(Connection(1).handshake()[0], first.send(b"BAD"))[1] is None


@pytest.mark.parametrize("reassembly", ["", "inline"])
def test_a_multipath_connection_is_released_as_a_whole_or_not_at_all(start, reassembly):
    bench, peers = start("sampler", {"releases_flows": True}, reassembly=reassembly), Peers(random.Random(1))
    subflows = first, second, later = [Subflow(peers) for _ in range(3)]
    bench.run(*first.open(), *second.join(), first.data(0, 0, b"DONE"), *later.join())
    for at, subflow in enumerate(subflows):
        assert bool(bench.run(subflow.data(0, 4 + 3 * at, b"BAD"))[0]) == bool(reassembly)
        assert passes_probe(bench, subflow.ack(1, 0)) == bool(reassembly)

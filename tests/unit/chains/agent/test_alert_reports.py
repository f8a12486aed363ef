"""Alerts on their path from an NF's process to the forwarder."""

import time
from collections.abc import Iterator

import pytest

from apps.chains.agent.hosts.alerts import SUMMARY_AFTER_S
from apps.chains.engine.nfs.alerts import SIGNATURE_BURST, SIGNATURE_EVERY_S
from apps.chains.engine.packets.protocols import UDP
from apps.chains.formats.device_spec import NfSpec
from tests.device.chains.agent.foreign_bed import Bed, with_tool
from tests.support.slots import SlotBench
from tests.support.waiting import wait_until
from tests.unit.chains.engine.nfs.making import packet

PARAMS = {"signatures": [{"name": "marker", "pattern": "evil"}, {"name": "other", "pattern": "rare"}]}


@pytest.fixture
def bench(request: pytest.FixtureRequest) -> Iterator[SlotBench]:
    made = SlotBench(NfSpec("edge/inspect", getattr(request, "param", "ids"), PARAMS, 1, {1: 0}))
    yield made
    made.host.close()


def send(bench: SlotBench, *payloads: bytes) -> None:
    """Pass packets of one flow, and read all messages about them."""
    bench.submit((0, bytes(packet("10.0.0.1", "1.1.1.1", 1000, 80, one).data)) for one in payloads)
    bench.finish()
    bench.work()


@pytest.mark.parametrize(
    ("bench", "is_blocked"), [("ids", False), ("dpi", False), ("ips", True)], indirect=["bench"]
)
def test_a_match_is_reported_once(bench: SlotBench, is_blocked: bool) -> None:
    send(bench, b"clean", b"..ev", b"il..", b"clean")
    assert bench.told("nf_alert") == [
        {
            "subject": "edge", "chain": "edge", "nf": "inspect", "instance": "edge/inspect", "signature": "marker",
            "proto": "tcp", "src": "10.0.0.1", "src_port": 1000, "dst": "1.1.1.1", "dst_port": 80,
            "severity": "medium",
            "rule_id": "",
            "subflows": [{"proto": 6, "src": "10.0.0.1", "src_port": 1000, "dst": "1.1.1.1", "dst_port": 80}],
            "tokens": [],
            "flow": "tcp 10.0.0.1:1000 → 1.1.1.1:80",
            "is_blocked": is_blocked, "action": "blocked" if is_blocked else "not blocked",
        }
    ]  # fmt: skip
    assert bench.nf.figures == {"matcher": "hyperscan"}


@pytest.mark.parametrize("ending", ["idle", "killed", "closed"])
def test_every_alert_of_a_flood_is_reported_or_counted(bench: SlotBench, ending: str) -> None:
    started_s = time.monotonic()
    send(bench, *[b"evil"] * 2000, b"rare")
    signatures = [alert["signature"] for alert in bench.told("nf_alert")]
    allowed = SIGNATURE_BURST + (time.monotonic() - started_s) / SIGNATURE_EVERY_S
    assert SIGNATURE_BURST <= signatures.count("marker") <= allowed
    assert signatures[-1] == "other"
    if ending == "killed":
        bench.kill()
    if ending == "closed":
        bench.host.close()
    else:
        bench.host.check(time.monotonic() + SUMMARY_AFTER_S)
    suppressed = sum(summary["count"] for summary in bench.told("nf_alerts_suppressed"))
    assert len(signatures) + suppressed == bench.nf.counters["alerts"] == 2001
    assert bench.nf.counters["alerts_suppressed"] == suppressed


@with_tool("ngrep")
def test_ngrep_matches_are_alerts() -> None:
    bed = Bed("ngrep", {"pattern": "ev.l"})
    packets = (
        packet("10.0.0.1", "1.1.1.1", 1000, 80, b"evil"),
        packet("fd00::1", "fd00::2", 5, 53, b"evil", UDP),
    )
    bed.passed([bytes(one.data) for one in packets])

    def are_reported() -> bool:
        bed.work()
        return len(bed.told("nf_alert")) == 2

    wait_until(are_reported, "both matches are reported")
    assert [(one["signature"], one["flow"], one["is_blocked"]) for one in bed.told("nf_alert")] == [
        ("ev.l", "tcp 10.0.0.1:1000 → 1.1.1.1:80", False),
        ("ev.l", "udp [fd00::1]:5 → [fd00::2]:53", False),
    ]
    bed.close()

"""Alerts of network functions: their fields, their bounds and their rate limit."""

import pytest

from apps.chains.agent.hosts.alerts import SUMMARY_AFTER_S
from apps.chains.engine.nfs import alerts
from apps.chains.engine.nfs.alerts import AlertLimiter, alert_fields
from apps.chains.engine.nfs.ids import SignatureDetector
from apps.chains.engine.nfs.network_function import ALERTS_MAX
from apps.chains.engine.packets.packet import Packet
from apps.chains.engine.packets.protocols import UDP
from apps.chains.formats.device_spec import NFS_MAX
from nfvportal.portal.fleet.southbound.quota import EVENTS_PER_S
from tests.unit.chains.engine.nfs.making import icmp, packet

PARAMS = {"signatures": [{"name": "marker", "pattern": "evil"}]}


@pytest.mark.parametrize(
    ("sent", "flow"),
    [
        (packet("10.0.0.1", "1.1.1.1", 1000, 80, b"evil"), "tcp 10.0.0.1:1000 → 1.1.1.1:80"),
        (packet("fd00::1", "fd00::2", 5, 53, b"evil", UDP), "udp [fd00::1]:5 → [fd00::2]:53"),
        (icmp(bytes((10, 0, 0, 1)), bytes((1, 1, 1, 1)), 8, b"\0\1\0\1evil"), "icmp 10.0.0.1 → 1.1.1.1"),
        (packet("10.0.0.1", "1.1.1.1", payload=b"evil", proto=253), "253 10.0.0.1 → 1.1.1.1"),
    ],
)
def test_an_alert_names_signature_and_flow(sent: Packet, flow: str) -> None:
    nf = SignatureDetector(PARAMS)
    nf.process(sent, 0)
    (fields,) = map(alert_fields, nf.alerts)
    assert (fields["signature"], fields["flow"]) == ("marker", flow)


def test_alerts_are_bounded_and_not_part_of_the_state() -> None:
    nf = SignatureDetector(PARAMS)
    for _ in range(ALERTS_MAX + 10):
        nf.process(packet("10.0.0.1", "1.1.1.1", payload=b"evil"), 0)
    assert len(nf.alerts) == ALERTS_MAX
    before = nf.state()
    nf.alerts.clear()
    assert nf.state() == before


def test_a_flood_of_one_signature_hides_no_other() -> None:
    limiter, admitted = AlertLimiter(), 0
    for step in range(6001):
        admitted += limiter.admit("flood", step / 10)
        if step % 100 == 99:
            assert limiter.admit("rare", step / 10)
    assert admitted == alerts.SIGNATURE_BURST + 600 / alerts.SIGNATURE_EVERY_S


def test_many_signatures_share_the_limit_of_the_instance() -> None:
    limiter = AlertLimiter()
    admitted = sum(limiter.admit(str(step), step / 2) for step in range(12_001))
    assert admitted == alerts.INSTANCE_BURST + 6000 / alerts.INSTANCE_EVERY_S
    assert len(limiter._signatures) == alerts.SIGNATURES_TRACKED


def test_a_full_server_stays_within_the_quota_of_the_portal() -> None:
    intervals_s = alerts.INSTANCE_EVERY_S, alerts.SEVERE_EVERY_S, SUMMARY_AFTER_S
    assert NFS_MAX * sum(1 / every_s for every_s in intervals_s) < EVENTS_PER_S


@pytest.mark.parametrize("noise", ["low", "high"])
@pytest.mark.parametrize("noise_every_s", [1, 5])
@pytest.mark.parametrize("first_s", [0, 30, 3000])
def test_noisy_signatures_crowd_out_no_severe_and_no_new_one(noise, noise_every_s, first_s) -> None:
    limiter, rare, new = AlertLimiter(), [], []
    for now_s in range(first_s + 60):
        for number in range(10 * (now_s % noise_every_s == 0)):
            limiter.admit(f"noisy {number}", now_s, noise)
        if now_s >= first_s and now_s % 3 == 0:
            rare.append(limiter.admit("rare", now_s, "high"))
        if now_s >= first_s and now_s % 6 == 0:
            new.append(limiter.admit(f"new {now_s}", now_s, "low"))
    assert (rare, new) == ([True] * 20, [True] * 10)

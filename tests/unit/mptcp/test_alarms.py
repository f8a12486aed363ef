"""What deserves an eye on the live path: an attack is an alarm, a doubt about a connection is not."""

import time
from datetime import timedelta

import pytest
from django.utils import timezone

from apps.mptcp.engine.packets.capture import CaptureDecoder
from apps.mptcp.engine.packets.record_batch import columns_to_records, records_to_columns
from apps.mptcp.models import AssociationDomain, ChangeLog
from apps.mptcp.services import live_association
from apps.mptcp.services.alarms import loss_report
from apps.mptcp.services.live_association import domain_associate
from apps.mptcp.services.record_log import log_append
from apps.mptcp.services.samples import sensor_samples_ingest
from nfvportal.portal.alarms import services
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import alarm_data, open_alarms
from tests.support.devices import device_id
from tests.support.mptcp_packets import ACK, SYN, Segment, add_addr, dss, fastclose, join_syn
from tests.support.mptcp_rows import gateway_make
from tests.support.mptcp_scene import SceneConnection, capture_of
from tests.support.people import session_client

pytestmark = [pytest.mark.django_db(transaction=True), pytest.mark.slow]
SPACED_US = 5000
SECONDS = 12  # whether bytes add up is looked at for an eighth of the subflows each second


def flood() -> list[Segment]:
    """More joins of one pair of hosts than anybody wants, each with another token."""
    join = Segment(src="10.6.6.6", dst="10.2.0.10", dst_port=443, flags=SYN)
    return [join.but(src_port=port, options=join_syn(port, nonce=1)) for port in range(2000, 2300)]


def other_key() -> list[Segment]:
    """A connection, and somebody who closes it with a key that is not its own."""
    scene = SceneConnection(1)
    segments = scene.handshake()
    return [*segments, scene.subflows[0].but(options=fastclose(scene.server_key ^ 1))]


def two_addresses() -> list[Segment]:
    """A server that says of two addresses that they are its second."""
    scene = SceneConnection(1)
    segments = scene.handshake()
    answer = segments[1].but(flags=ACK)
    return segments + [answer.but(options=add_addr(2, f"10.2.0.{last}")) for last in (11, 11, 66)]


def doubled() -> list[Segment]:
    """Two whole transfers whose numbers meet: together they carry twice what there is.

    Each begins at a number of its own, else they would be one, seen on both sides of an address translation.
    """
    ends = [
        Segment(
            src=f"10.1.{place}.1",
            src_port=1000,
            seq=place * 10**6,
            dst="10.2.0.10",
            dst_port=443,
            payload=bytes(1000),
        )
        for place in (1, 200)
    ]
    return [
        end.but(
            seq=end.seq + at * 1000,
            options=dss(ack=3 << 60, dsn=(5 << 60) + at * 1000, ssn=1 + at * 1000, map_bytes=1000),
        )
        for at in range(400)
        for end in ends
    ]


ATTACKS = {
    "join_flood": (flood, "domain:", "256 joins between two hosts within 10 s"),
    "key_change": (other_key, "connection:", "key differs"),
}
DOUBTS = {"duplicate_add_addr": two_addresses, "false_merge_suspected": doubled}


def happen(segments: list[Segment]) -> None:
    """Let the sensor see packets, a worker take them, and some seconds pass."""
    start_s = time.time() - len(segments) * SPACED_US / 1e6
    content = capture_of(segments, start_s=start_s, step_us=SPACED_US)
    columns = records_to_columns(CaptureDecoder(observer=1).feed(content))
    assert sensor_samples_ingest(device_id=device_id("gw"), columns=columns) == len(segments)
    key = AssociationDomain.objects.get().pk
    nothing = columns_to_records({"records": [], "count": []})
    for second in range(1, SECONDS):
        log_append(key, nothing, time.time() + second)
    while domain_associate(domain_id=key):
        pass


@pytest.fixture(autouse=True)
def gateway() -> None:
    gateway_make(site=f"branch-{time.time_ns()}")
    live_association._held.clear()


@pytest.mark.parametrize("kind", ATTACKS)
def test_an_attack_is_one_alarm_until_it_is_not_seen_any_more(
    kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    segments, about, words = ATTACKS[kind]
    for _ in range(2):
        happen(segments())
    live_association._held.clear()  # a process that comes new replays silently
    happen(segments()[:1])
    alarm = alarm_data(open_alarms().get())
    assert alarm["kind"] == f"mptcp.{kind}"
    assert alarm["key"].startswith(about)
    assert words in alarm["message"]
    assert session_client("viewer").get(alarm["page"]).status_code == 200
    later = timezone.now() + timedelta(hours=2)
    monkeypatch.setattr(timezone, "now", lambda: later)
    services.alarms_sweep()
    assert not open_alarms().exists()


@pytest.mark.parametrize("kind", DOUBTS)
def test_a_doubt_is_told_to_subscribers_and_wakes_nobody(kind: str) -> None:
    happen(DOUBTS[kind]())
    assert ChangeLog.objects.filter(kind="alarm", data__alarm=kind).exists()
    assert not Alarm.objects.exists()


def test_records_lost_for_minutes_are_an_alarm_and_a_moment_is_none(monkeypatch: pytest.MonkeyPatch) -> None:
    domain = AssociationDomain.objects.get()
    start, found = timezone.now(), []
    for second in range(0, 900, 10):
        now = start + timedelta(seconds=second)
        monkeypatch.setattr(timezone, "now", lambda now=now: now)
        if second < 20 or 300 <= second < 700:
            loss_report(domain=domain)
        services.alarms_sweep()
        if open_alarms().exists():
            found.append(second)
    assert found == list(range(600, 690 + 30 + 60, 10))

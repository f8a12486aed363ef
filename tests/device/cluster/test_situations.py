"""Faults on a real etcd cluster. The diagnosis is compared with the truth: which members accept a write."""

import signal
import socket
import threading
import time
from collections.abc import Collection

import pytest

from apps.cluster.engine.values import Finding, FindingKind
from apps.cluster.mapping import past_of
from apps.cluster.models import Cluster
from apps.cluster.selectors import ClusterLine
from apps.cluster.services import readings
from apps.cluster.specs import probe_port
from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.models import Alarm
from tests.bed.faults import dropped, foreign_rule
from tests.bed.members import accepts_write, address_of, cut_between, etcd_post, isolated, mtu_set
from tests.bed.network import HERE, ip
from tests.device.cluster.monitoring import monitored
from tests.support.examples import repetitions
from tests.support.people import session_client

pytestmark = pytest.mark.django_db
FIREWALL = (
    "ct state != established meta l4proto != tcp",
    "ct state != established tcp dport != { 2379, 2380 }",
)
LARGE = "meta length > 1200"
RECOVERY = "Automatic recovery is expected"


@pytest.fixture(params=repetitions([3], long=[3, 5]))
def count(request):
    """The number of members."""
    return request.param


def found(line: ClusterLine, kind: FindingKind) -> Finding | None:
    return next((finding for finding in line.findings if finding.kind is kind), None)


def alarms(bed, **where: object) -> set[str]:
    """Return the kinds of all causes of alarm that were ever reported for the cluster as a whole."""
    return {*Alarm.objects.filter(key=f"cluster:{bed.cluster.pk}", **where).values_list("kind", flat=True)}


def diagnosed(bed, state: str, words: str, failing: Collection[str] = ()) -> ClusterLine:
    """Wait for a diagnosis, and check that exactly the members that it names reject writes."""
    line = bed.until(
        lambda line: (line.state, {*line.failing}) == (state, {*failing}) and words in line.sentence,
        f"{state}: {words}",
    )
    assert not failing or bed.writable().isdisjoint(failing)
    assert all(map(accepts_write, {*bed.names} - {*failing}))
    assert RECOVERY not in line.sentence
    assert all(finding.evidence for finding in line.findings)
    return line


def assert_never_down(bed) -> None:
    assert {line.sentence for line in bed.seen if line.state == "down"} == set()
    assert alarms(bed) == set()


def observe(bed, for_s: float) -> None:
    """Keep diagnosing while a fault lasts."""
    end_s = time.monotonic() + for_s
    bed.until(lambda _: time.monotonic() > end_s, "the period ends")


def connections_reset(bed, name: str) -> None:
    """Break a member's peer connections, as a firewall does that has lost its state."""
    rules = (f"{side} {name} meta l4proto tcp reject with tcp reset" for side in ("iifname", "oifname"))
    with foreign_rule(HERE, "forward", "; ".join(rules)):
        bed.until(
            lambda line: not next(one.leader for one in line.members if one.name == name), "it is cut off"
        )


def rejections(bed) -> int:
    """Count the connections that the members have logged as rejected."""
    return sum(bed.log(name).read_text().count("rejected connection") for name in bed.names)


def leader_move(bed, leader: str, heir: str) -> None:
    target = int(bed.cluster.members.get(name=heir).member_id, 16)
    etcd_post(leader, "/v3/maintenance/transfer-leadership", {"targetID": str(target)})


@pytest.mark.long
def test_firewalls_that_spare_the_connections_of_etcd_raise_no_alarm_and_probes_are_not_logged(
    count: int,
) -> None:
    with (
        monitored(count, peer_url="https://{address}:2380") as bed,
        dropped(HERE, "ip", "forward", *FIREWALL),
    ):
        bed.register()
        line = diagnosed(bed, "up", "UDP probes do not arrive")
        assert [finding.kind for finding in line.findings] == [FindingKind.PROBES_BLOCKED]
        assert f"allow UDP port {probe_port(line.cluster)} " in line.findings[0].says
        bed.until(lambda line: "open, 1500-byte packets pass, UDP down" in str(line.findings), "evidence")
        assert_never_down(bed)
        assert not Alarm.objects.filter(kind__startswith="cluster.").exists()
        # Each completed handshake would be logged; one can slip through when an agent is starved of CPU time.
        logged = rejections(bed)
        assert logged < len(line.paths) / 2
        socket.create_connection((address_of("m1"), 2380)).close()
        bed.until(lambda _: rejections(bed) > logged, "an ordinary port check is logged")

        # Established connections outrank all probes.
        with dropped(HERE, "inet", "forward", "tcp flags == syn"):
            diagnosed(bed, "degraded", "New connections to TCP port 2380 fail")
        assert_never_down(bed)


@pytest.mark.long
def test_udp_is_blocked_later_and_a_cut_is_still_found(count: int) -> None:
    with monitored(count) as bed:
        bed.register()
        with dropped(HERE, "ip", "forward", "meta l4proto udp"):
            diagnosed(bed, "up", "UDP probes do not arrive")
            assert_never_down(bed)
            leader, victim, *_ = bed.roles()
            with cut_between(leader, victim):
                diagnosed(bed, "down", f"{victim} cannot reach the leader {leader}", [victim])


def test_a_blocked_peer_port_is_named_with_evidence_and_everywhere_it_leaves_no_quorum(count: int) -> None:
    with monitored(count) as bed:
        bed.register()
        leader, victim, *_ = bed.roles()
        with cut_between(leader, victim, "tcp dport 2380"):
            diagnosed(bed, "down", "check firewalls. It will not recover without a repair.", [victim])
            client, number = session_client("viewer"), bed.step().cluster.pk

            def has_evidence(_: ClusterLine) -> bool:
                worst = client.get(f"/api/v1/cluster/clusters/{number}/state/").json()["findings"][0]
                return all(
                    any(one["origin"] == origin and words in one["message"] for one in worst["evidence"])
                    for origin, words in (
                        ("member", f"{victim}: no leader"),
                        ("probe", "2380 timed out, UDP up"),
                    )
                )

            bed.until(has_evidence, "REST has the evidence")
            bed.until(
                lambda _: b"2380 timed out" in client.get(f"/cluster/{number}/").content, "the page has it"
            )
            assert alarms(bed, lasts=True) == {"cluster.clients_refused"}

            with foreign_rule(HERE, "forward", "tcp dport 2380 reject with tcp reset"):
                diagnosed(bed, "down", "check firewalls. It will not recover", bed.names)
            assert alarms(bed, lasts=True) == {"cluster.no_leader"}


@pytest.mark.long
def test_dropped_large_packets_are_a_risk_until_a_log_stalls(count: int) -> None:
    with monitored(count) as bed:
        bed.register()
        leader, victim, *_ = bed.roles()
        with cut_between(leader, victim, LARGE):
            diagnosed(bed, "degraded", "Packets of 1500 bytes are dropped")
            bed.seen.clear()
            assert accepts_write(leader, 20_000)
            diagnosed(bed, "down", "Packets of 1500 bytes are dropped", [victim])
            observe(bed, 15)
            assert not [line.sentence for line in bed.seen if line.state == "up" or RECOVERY in line.sentence]


@pytest.mark.long
def test_a_stalled_log_is_found_without_agents(count: int) -> None:
    with monitored(count) as bed:
        bed.register()
        leader, victim, *_ = bed.roles()
        bed.cluster.reports.all().delete()
        with bed.muted(*bed.names), cut_between(leader, victim, LARGE):
            assert accepts_write(leader, 20_000)
            line = diagnosed(bed, "down", "not being committed", [victim])
            assert "log stalled at index" in str(line.findings[0].evidence)
            bed.seen.clear()
            observe(bed, 15)
            assert {line.state for line in bed.seen} == {"down"}


@pytest.mark.long
def test_large_packets_dropped_everywhere_stop_all_writes(count: int) -> None:
    with monitored(count) as bed:
        bed.register()
        with dropped(HERE, "inet", "forward", LARGE):
            assert not accepts_write(bed.roles()[0], 20_000, timeout_s=1.5)
            bed.until(
                lambda line: {*line.failing} == {*bed.names} and "1500 bytes" in line.sentence, "all fail"
            )
            assert [KINDS[kind].severity for kind in alarms(bed, lasts=True)] == ["critical"]
            assert bed.writable(20_000) == set()


@pytest.mark.parametrize(
    ("remedy", "mtu_bytes", "probe_bytes"),
    [("mss clamping", 1200, [1200]), ("path mtu discovery", 1300, [1300]), ("fragments", 500, [552, 1280])],
)
@pytest.mark.long
def test_a_small_mtu_that_tcp_adapts_to_is_no_fault(count, remedy, mtu_bytes, probe_bytes):
    with monitored(count) as bed:
        if remedy == "mss clamping":
            clamp = f"tcp flags & syn == syn tcp option maxseg size set {mtu_bytes - 40}"
            bed.enter_context(foreign_rule(HERE, "forward", f"{clamp}; {LARGE} drop"))
            bed.kill(*bed.names)  # no connection may predate the rule
            for name in bed.names:
                bed.server_start(name)
        else:
            mtu_set("m2", mtu_bytes)
        bed.register()
        bed.until(
            lambda line: line.cluster.reports.filter(
                checks__m2__size_bytes__in=probe_bytes, checks__m2__size_passes=True
            ),
            "the probes adapt",
        )
        assert bed.writable(20_000, timeout_s=30) == {*bed.names}
        assert not any(found(line, FindingKind.LARGE_PACKETS_DROPPED) for line in bed.seen)


@pytest.mark.long
def test_recovery_is_not_predicted_for_long_when_no_probe_finds_the_cause(count: int) -> None:
    with monitored(count) as bed:
        bed.register()
        leader, victim, *_ = bed.roles()
        with cut_between(leader, victim, "tcp flags & psh == psh"):
            diagnosed(bed, "down", "over 5 election timeouts", [victim])


@pytest.mark.long
def test_a_delayed_poll_invents_no_election(count: int, monkeypatch: pytest.MonkeyPatch) -> None:
    with monitored(count) as bed:
        bed.register()
        leader, heir, *_ = bed.roles()
        before = bed.cluster
        delayed = readings._read(before)
        leader_move(bed, leader, heir)
        bed.until(lambda line: {member.leader for member in line.members} == {heir}, "all follow the heir")
        diagnosed(bed, "up", f"{heir} is the leader")
        Alarm.objects.all().delete()  # a poll may have met the real election of the transfer
        readings.reading_store(cluster=before, reading=delayed)
        assert {member.leader for member in bed.cluster.members.all()} == {heir}

        # The poll of an unreachable cluster, first in order, ends only after another cluster was stored.
        Cluster.objects.create(name="away", endpoints=["http://10.77.99.10:2379"])
        stored, order, read = threading.Event(), [], readings._read
        with monkeypatch.context() as patched:
            patched.setattr(
                readings, "_read", lambda row: (row.name == "away" and stored.wait(30), read(row))[1]
            )
            patched.setattr(
                readings, "cluster_repair", lambda cluster_id: (order.append(cluster_id), stored.set())
            )
            readings.clusters_read()
        assert order[0] == before.pk
        diagnosed(bed, "up", f"{heir} is the leader")
        assert [name for _, name in past_of(bed.cluster).led] == [leader, heir]
        assert alarms(bed) == set()


@pytest.mark.long
def test_restarting_agents_and_changing_membership_fail_no_requests(count: int) -> None:
    with monitored(count, "--strict-reconfig-check=false") as bed:
        bed.register()
        leader = bed.roles()[0]
        bed.agents[leader].stop()
        bed.until(lambda line: line.cluster.reports.filter(**{f"paths__{leader}__0": "down"}), "it is missed")
        bed.agents_start(leader)
        new = f"m{count + 1}"
        bed.add(new)
        added = etcd_post(leader, "/v3/cluster/member/add", {"peerURLs": [bed.peer_url(new)]})["member"]
        bed.until(lambda line: len(line.members) > count, "the new member is listed")
        assert all(map(accepts_write, bed.names[:count]))
        bed.server_start(new, "--initial-cluster-state=existing")
        bed.agents_start(new)
        bed.until(lambda line: len(line.cluster.reports.all()) > count, "its agent reports")
        diagnosed(bed, "up", "add or remove a member")
        etcd_post(leader, "/v3/cluster/member/remove", {"ID": added["ID"]})
        bed.until(lambda line: f"all {count} members are connected" in line.sentence, "it is removed")
        assert all(accepts_write(name) for name in {*bed.names} - {new})
        assert_never_down(bed)


@pytest.mark.parametrize("blocks_udp", [False, True])
@pytest.mark.long
def test_a_flapping_member_is_named_at_its_second_outage(count: int, blocks_udp: bool) -> None:
    with monitored(count) as bed:
        for name in bed.names if blocks_udp else ():
            ip(name, "rule add ipproto udp blackhole")
        bed.register()
        victim = bed.roles()[1]
        with isolated(victim):
            bed.until(lambda line: len(past_of(line.cluster).falls) == 2 * (count - 1), "the first outage")
        bed.until(
            lambda line: all(
                check["tcp"] == "open" for one in line.cluster.reports.all() for check in one.checks.values()
            ),
            "the link is back",
        )
        assert not any(found(line, FindingKind.FLAPPING_MEMBER) for line in bed.seen)
        with isolated(victim):
            diagnosed(bed, "down", f"Connectivity of {victim} is flapping: 2 outages", [victim])


@pytest.mark.long
def test_names_that_no_longer_resolve_are_a_risk_and_then_the_cause(count: int) -> None:
    with monitored(count, peer_url="http://{name}.test:2380") as bed:
        bed.register()
        victim = bed.roles()[1]
        for name in bed.names:
            (bed.folder / name / "hosts").write_text("")
        expired_s = time.monotonic() + 5  # Go caches the hosts file
        diagnosed(bed, "degraded", "DNS resolution of m")
        observe(bed, expired_s - time.monotonic())
        assert_never_down(bed)
        connections_reset(bed, victim)
        line = diagnosed(bed, "down", "the path between them is up. DNS resolution of m", [victim])
        assert f"{victim}.test does not resolve" in str(line.findings[0].evidence)


def test_a_full_database_is_critical(count: int) -> None:
    with monitored(count, "--quota-backend-bytes=500000") as bed:
        bed.register()
        bed.until(lambda line: not accepts_write("m1", 200_000) and line.failing, "the quota is used up")
        diagnosed(bed, "down", "the database is full", bed.names)
        bed.until(lambda _: alarms(bed, lasts=True) == {"cluster.writes_failing"}, "the alarm")
        assert KINDS["cluster.writes_failing"].severity == "critical"


@pytest.mark.long
def test_an_overloaded_portal_reports_unknown(count: int) -> None:
    with monitored(count) as bed:
        bed.register()
        with bed.muted(*bed.names):
            assert not diagnosed(bed, "unknown", "No agent has reported recently").paths
        diagnosed(bed, "up", "are connected")
        assert_never_down(bed)


@pytest.mark.long
def test_a_frozen_or_killed_member_is_no_network_fault(count: int) -> None:
    with monitored(count) as bed:
        bed.register()
        victim = bed.roles()[1]
        for how, problem in ((signal.SIGSTOP, "does not respond"), (signal.SIGKILL, "refused")):
            bed.servers[victim].send_signal(how)
            bed.until_writable(failing=[victim])
            bed.until(
                lambda line, problem=problem: (
                    f"{victim} does not respond" in line.sentence
                    and problem in line.cluster.members.get(name=victim).problem
                ),
                "it is missed",
            )
            observe(bed, 4)
            assert {finding.kind for finding in bed.step().findings} == {FindingKind.NOT_ANSWERING}
        assert_never_down(bed)


@pytest.mark.long
def test_a_busy_cluster_has_no_stalled_log(count: int) -> None:
    with monitored(count) as bed:
        bed.register()
        for _ in range(60):
            assert bed.writable(20_000, timeout_s=30) == {*bed.names}
            observe(bed, 0.1)
        assert_never_down(bed)

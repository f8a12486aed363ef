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
from tests.device.cluster.etcd_bed import Bed, etcd_bed
from tests.support.examples import repetitions
from tests.support.people import session_client

pytestmark = pytest.mark.django_db
FIREWALL = ("ct state established accept", "tcp dport { 2379, 2380 } accept", "drop")
LARGE = "meta length > 1200"
RECOVERY = "Automatic recovery is expected"


def sizes(usual):
    """Run a test on this many members, and in ``make test-long`` on both 3 and 5."""
    return pytest.mark.parametrize("count", repetitions([usual], long=[3, 5]))


def found(line: ClusterLine, kind: FindingKind) -> Finding | None:
    return next((finding for finding in line.findings if finding.kind is kind), None)


def alarms(bed: Bed, **where: object) -> set[str]:
    """Return the kinds of all causes of alarm that were ever reported for the cluster as a whole."""
    return {*Alarm.objects.filter(key=f"cluster:{bed.cluster.pk}", **where).values_list("kind", flat=True)}


def diagnosed(bed: Bed, state: str, words: str, failing: Collection[str] = ()) -> ClusterLine:
    """Wait for a diagnosis, and check that exactly the members that it names reject writes."""
    line = bed.until(
        lambda line: (line.state, {*line.failing}) == (state, {*failing}) and words in line.sentence,
        f"{state}: {words}",
    )
    assert bed.writable(timeout_s=1.5 if failing else 30) == bed.hosts.keys() - {*failing}
    assert RECOVERY not in line.sentence
    assert all(finding.evidence for finding in line.findings)
    return line


def assert_never_down(bed: Bed) -> None:
    assert {line.sentence for line in bed.seen if line.state == "down"} == set()
    assert alarms(bed) == set()


def observe(bed: Bed, for_s: float) -> None:
    """Keep diagnosing while a fault lasts."""
    end_s = time.monotonic() + for_s
    bed.until(lambda _: time.monotonic() > end_s, "the period ends")


def connections_reset(bed: Bed, name: str) -> None:
    """Break a member's peer connections, as a firewall does that has lost its state."""
    bed.rule(*(f"{side} {name} meta l4proto tcp reject with tcp reset" for side in ("iifname", "oifname")))
    bed.until(lambda line: not next(one.leader for one in line.members if one.name == name), "it is cut off")
    bed.heal()


def rejections(bed: Bed) -> int:
    """Count the connections that the members have logged as rejected."""
    return sum(
        (host.folder / "etcd.log").read_text().count("rejected connection") for host in bed.hosts.values()
    )


def leader_move(bed: Bed, leader: str, heir: str) -> None:
    target = int(bed.cluster.members.get(name=heir).member_id, 16)
    bed.post(leader, "/v3/maintenance/transfer-leadership", {"targetID": str(target)})


@sizes(3)
def test_a_firewall_that_admits_only_etcd_raises_no_alarm_and_probes_are_not_logged(count: int) -> None:
    with etcd_bed(count, peer_url="https://{address}:2380") as bed:
        bed.rule(*FIREWALL)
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
        socket.create_connection((bed.hosts["m1"].address, 2380)).close()
        bed.until(lambda _: rejections(bed) > logged, "an ordinary port check is logged")


@sizes(3)
@pytest.mark.long
def test_udp_is_blocked_later_and_a_cut_is_still_found(count: int) -> None:
    with etcd_bed(count) as bed:
        bed.register()
        bed.rule("meta l4proto udp drop")
        diagnosed(bed, "up", "UDP probes do not arrive")
        assert_never_down(bed)
        leader, victim, *_ = bed.roles()
        bed.drop(leader, victim)
        diagnosed(bed, "down", f"{victim} cannot reach the leader {leader}", [victim])


@sizes(5)
def test_a_blocked_peer_port_is_named_with_evidence_in_rest_and_on_the_page(count: int) -> None:
    with etcd_bed(count) as bed:
        bed.register()
        leader, victim, *_ = bed.roles()
        bed.drop(leader, victim, "tcp dport 2380")
        diagnosed(bed, "down", "check firewalls. It will not recover without a repair.", [victim])
        client, number = session_client("viewer"), bed.step().cluster.pk

        def has_evidence(_: ClusterLine) -> bool:
            worst = client.get(f"/api/v1/cluster/clusters/{number}/state/").json()["findings"][0]
            return all(
                any(one["origin"] == origin and words in one["message"] for one in worst["evidence"])
                for origin, words in (("member", f"{victim}: no leader"), ("probe", "2380 timed out, UDP up"))
            )

        bed.until(has_evidence, "REST has the evidence")
        bed.until(lambda _: b"2380 timed out" in client.get(f"/cluster/{number}/").content, "the page has it")
        assert alarms(bed, lasts=True) == {"cluster.clients_refused"}


@sizes(3)
def test_a_peer_port_that_is_rejected_everywhere_leaves_no_quorum(count: int) -> None:
    with etcd_bed(count) as bed:
        bed.register()
        bed.rule("tcp dport 2380 reject with tcp reset")
        diagnosed(bed, "down", "check firewalls. It will not recover", bed.hosts)
        assert alarms(bed, lasts=True) == {"cluster.no_leader"}


@sizes(3)
def test_established_connections_outrank_all_probes(count: int) -> None:
    with etcd_bed(count) as bed:
        bed.register()
        bed.rule("tcp flags == syn drop", "meta l4proto udp drop")
        diagnosed(bed, "degraded", "New connections to TCP port 2380 fail")
        assert_never_down(bed)


@sizes(3)
@pytest.mark.long
def test_dropped_large_packets_are_a_risk_until_a_log_stalls(count: int) -> None:
    with etcd_bed(count) as bed:
        bed.register()
        leader, victim, *_ = bed.roles()
        bed.drop(leader, victim, LARGE)
        diagnosed(bed, "degraded", "Packets of 1500 bytes are dropped")
        bed.seen.clear()
        assert bed.write(leader, 20_000, timeout_s=30)
        diagnosed(bed, "down", "Packets of 1500 bytes are dropped", [victim])
        observe(bed, 15)
        assert not [line.sentence for line in bed.seen if line.state == "up" or RECOVERY in line.sentence]


@sizes(3)
@pytest.mark.long
def test_a_stalled_log_is_found_without_agents(count: int) -> None:
    with etcd_bed(count) as bed:
        bed.register()
        leader, victim, *_ = bed.roles()
        bed.muted = {*bed.hosts}
        bed.cluster.reports.all().delete()
        bed.drop(leader, victim, LARGE)
        assert bed.write(leader, 20_000, timeout_s=30)
        line = diagnosed(bed, "down", "not being committed", [victim])
        assert "log stalled at index" in str(line.findings[0].evidence)
        bed.seen.clear()
        observe(bed, 15)
        assert {line.state for line in bed.seen} == {"down"}


@sizes(3)
@pytest.mark.long
def test_large_packets_dropped_everywhere_stop_all_writes(count: int) -> None:
    with etcd_bed(count) as bed:
        bed.register()
        bed.rule(f"{LARGE} drop")
        assert not bed.write(bed.roles()[0], 20_000)
        bed.until(lambda line: {*line.failing} == {*bed.hosts} and "1500 bytes" in line.sentence, "all fail")
        assert [KINDS[kind].severity for kind in alarms(bed, lasts=True)] == ["critical"]
        assert bed.writable(20_000) == set()


@sizes(3)
@pytest.mark.parametrize(
    ("remedy", "mtu_bytes", "probe_bytes"),
    [("mss clamping", 1200, [1200]), ("path mtu discovery", 1300, [1300]), ("fragments", 500, [552, 1280])],
)
@pytest.mark.long
def test_a_small_mtu_that_tcp_adapts_to_is_no_fault(count, remedy, mtu_bytes, probe_bytes):
    with etcd_bed(count) as bed:
        if remedy == "mss clamping":
            bed.rule(f"tcp flags & syn == syn tcp option maxseg size set {mtu_bytes - 40}", f"{LARGE} drop")
            for host in bed.hosts.values():  # no connection may predate the rule
                host.etcd.kill()
                host.etcd.wait()
            for name in bed.hosts:
                bed.etcd_start(name)
        else:
            bed.mtu_set("m2", mtu_bytes)
        bed.register()
        bed.until(
            lambda line: line.cluster.reports.filter(
                checks__m2__size_bytes__in=probe_bytes, checks__m2__size_passes=True
            ),
            "the probes adapt",
        )
        assert bed.writable(20_000, timeout_s=30) == {*bed.hosts}
        assert not any(found(line, FindingKind.LARGE_PACKETS_DROPPED) for line in bed.seen)


@sizes(3)
@pytest.mark.long
def test_recovery_is_not_predicted_for_long_when_no_probe_finds_the_cause(count: int) -> None:
    with etcd_bed(count) as bed:
        bed.register()
        leader, victim, *_ = bed.roles()
        bed.drop(leader, victim, "tcp flags & psh == psh")
        diagnosed(bed, "down", "over 5 election timeouts", [victim])


@sizes(3)
def test_a_delayed_poll_invents_no_election(count: int, monkeypatch: pytest.MonkeyPatch) -> None:
    with etcd_bed(count) as bed:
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


@sizes(3)
@pytest.mark.long
def test_restarting_agents_and_changing_membership_fail_no_requests(count: int) -> None:
    with etcd_bed(count, "--strict-reconfig-check=false") as bed:
        bed.register()
        leader = bed.roles()[0]
        bed.agent_stop(leader)
        bed.until(lambda line: line.cluster.reports.filter(**{f"paths__{leader}__0": "down"}), "it is missed")
        bed.agent_start(leader)
        new = bed.host_add()
        added = bed.post(leader, "/v3/cluster/member/add", {"peerURLs": [bed.peer_url(new)]})["member"]
        bed.until(lambda line: len(line.members) > count, "the new member is listed")
        assert bed.writable(timeout_s=30) == bed.hosts.keys() - {new}
        bed.etcd_start(new, "--initial-cluster-state=existing")
        bed.agent_start(new)
        bed.until(lambda line: len(line.cluster.reports.all()) > count, "its agent reports")
        diagnosed(bed, "up", "add or remove a member")
        bed.post(leader, "/v3/cluster/member/remove", {"ID": added["ID"]})
        bed.until(lambda line: f"all {count} members are connected" in line.sentence, "it is removed")
        assert all(bed.write(name, timeout_s=30) for name in bed.hosts.keys() - {new})
        assert_never_down(bed)


@sizes(3)
@pytest.mark.parametrize("blocks_udp", [False, True])
@pytest.mark.long
def test_a_flapping_member_is_named_at_its_second_outage(count: int, blocks_udp: bool) -> None:
    with etcd_bed(count) as bed:
        for name in bed.hosts if blocks_udp else ():
            bed.run(name, "ip", "rule", "add", "ipproto", "udp", "blackhole")
        bed.register()
        victim = bed.roles()[1]
        rules = f"iifname {victim} drop", f"oifname {victim} drop"
        bed.rule(*rules)
        bed.until(lambda line: len(past_of(line.cluster).falls) == 2 * (count - 1), "the first outage")
        bed.heal()
        bed.until(
            lambda line: all(
                check["tcp"] == "open" for one in line.cluster.reports.all() for check in one.checks.values()
            ),
            "the link is back",
        )
        assert not any(found(line, FindingKind.FLAPPING_MEMBER) for line in bed.seen)
        bed.rule(*rules)
        diagnosed(bed, "down", f"Connectivity of {victim} is flapping: 2 outages", [victim])


@sizes(3)
@pytest.mark.long
def test_names_that_no_longer_resolve_are_a_risk_and_then_the_cause(count: int) -> None:
    with etcd_bed(count, peer_url="http://{name}.test:2380") as bed:
        bed.register()
        victim = bed.roles()[1]
        for name in bed.hosts:
            bed.names_set(name, without=[*bed.hosts])
        expired_s = time.monotonic() + 5  # Go caches the hosts file
        diagnosed(bed, "degraded", "DNS resolution of m")
        observe(bed, expired_s - time.monotonic())
        assert_never_down(bed)
        connections_reset(bed, victim)
        line = diagnosed(bed, "down", "the path between them is up. DNS resolution of m", [victim])
        assert f"{victim}.test does not resolve" in str(line.findings[0].evidence)


@sizes(3)
def test_a_full_database_is_critical(count: int) -> None:
    with etcd_bed(count, "--quota-backend-bytes=500000") as bed:
        bed.register()
        bed.until(lambda line: not bed.write("m1", 200_000) and line.failing, "the quota is used up")
        diagnosed(bed, "down", "the database is full", bed.hosts)
        bed.until(lambda _: alarms(bed, lasts=True) == {"cluster.writes_failing"}, "the alarm")
        assert KINDS["cluster.writes_failing"].severity == "critical"


@sizes(3)
@pytest.mark.long
def test_an_overloaded_portal_reports_unknown(count: int) -> None:
    with etcd_bed(count) as bed:
        bed.register()
        bed.muted = {*bed.hosts}
        assert not diagnosed(bed, "unknown", "No agent has reported recently").paths
        bed.muted = set()
        diagnosed(bed, "up", "are connected")
        assert_never_down(bed)


@sizes(3)
@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGSTOP])
def test_a_stopped_member_is_no_network_fault(count: int, how: signal.Signals) -> None:
    with etcd_bed(count) as bed:
        bed.register()
        victim = bed.roles()[1]
        bed.hosts[victim].etcd.send_signal(how)
        assert bed.writable() == bed.hosts.keys() - {victim}
        bed.until(lambda line: f"{victim} does not respond" in line.sentence, "it is missed")
        observe(bed, 4)
        assert {finding.kind for finding in bed.step().findings} == {FindingKind.NOT_ANSWERING}
        assert_never_down(bed)


@sizes(3)
@pytest.mark.long
def test_a_busy_cluster_has_no_stalled_log(count: int) -> None:
    with etcd_bed(count) as bed:
        bed.register()
        for _ in range(60):
            assert bed.writable(20_000, timeout_s=30) == {*bed.hosts}
            observe(bed, 0.1)
        assert_never_down(bed)

"""Reading real clusters of OVSDB servers: from afar, from beside a member, and over TLS."""

import json
import re
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from apps.cluster.agent.drivers import ovsdb
from apps.cluster.agent.drivers.adapters import ADAPTERS, endpoint_ask, tls_of
from apps.cluster.agent.drivers.reading import cluster_read
from apps.cluster.agent.drivers.values import Access, Reading
from apps.cluster.engine.diagnosis import diagnose
from apps.cluster.engine.repairs import repairs
from apps.cluster.engine.values import FindingKind, Member, Snapshot
from nfvportal.datapath.linux.syscalls import write_sysctls
from tests.bed.faults import unplugged
from tests.bed.network import (
    HERE,
    add_machines,
    at,
    ip,
    wire,
)
from tests.device.cluster.etcd_access import served
from tests.device.in_namespace import in_namespace
from tests.support.etcd import Authority
from tests.support.ovsdb import Server, ovsdb_run, why_not
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(bool(why_not()), reason=why_not())


@pytest.fixture(scope="module")
def servers() -> Iterator[list[Server]]:
    with ovsdb_run(3) as running:
        yield running


def _read(urls: list[str], access: Access | None = None) -> Reading:
    return cluster_read(urls, access or Access(), kind="ovsdb")


def test_from_afar_each_server_tells_of_itself(servers: list[Server]) -> None:
    reading = _read([server.url for server in servers])
    assert [member.url for member in reading.members] == [server.url for server in servers]
    assert {member.member_id for member in reading.members} == {server.status()[:4] for server in servers}
    assert {member.leader_id for member in reading.members} == {reading.members[0].member_id}
    leader = reading.members[0]
    told = {leader.url: "a firewall stands between"}
    reading = cluster_read([server.url for server in servers], Access(), reading.members, told, kind="ovsdb")
    assert [member.problem for member in reading.members] == [told[leader.url], "", ""]
    assert {member.leader_id for member in reading.members[1:]} == {leader.member_id}, (
        "others follow somebody"
    )
    alone = _read([servers[1].url])
    assert alone.members == ()
    assert "does not list the other members" in alone.problems[servers[1].url]


def test_from_beside_one_server_all_are_found(servers: list[Server], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ovsdb, "CONTROL_SOCKETS", (f"{servers[0].control.parent}/*.ctl",))
    reading = _read([servers[1].url])
    assert {member.url for member in reading.members} == {server.url for server in servers}
    tool = servers[1].status()
    entries = re.findall(r"Log: \[\d+, (\d+)\]", tool)
    assert {(member.term, member.log_index, member.election_timeout_ms) for member in reading.members} == {
        (int(re.findall(r"Term: (\d+)", tool)[0]), int(entries[0]) - 1, 500)
    }


def test_tls_asks_for_the_right_authority_not_for_names(tmp_path: Path) -> None:
    authority = Authority()
    certificate, key = authority.issue(address="192.0.2.1")
    for name, text in {"ca": authority.pem, "certificate": certificate, "key": key}.items():
        (tmp_path / name).write_text(text)
    options = [
        f"--private-key={tmp_path}/key",
        f"--certificate={tmp_path}/certificate",
        f"--ca-cert={tmp_path}/ca",
    ]
    with ovsdb_run(2, *options, scheme="ssl") as servers:
        urls = [server.url for server in servers]
        plain = urls[0].replace("ssl", "tcp")
        assert len(_read(urls, Access(authority.pem, certificate, key)).members) == 2
        assert "client certificate" in _read(urls, Access(authority.pem)).problems[urls[0]]
        assert "not signed by a trusted CA" in _read(urls, Access(Authority().pem)).problems[urls[0]]
        assert "ssl:" in _read([plain]).problems[plain]


@pytest.mark.parametrize(
    "said", [b"HTTP/1.1 400 Bad Request\r\n\r\n", b"[" * 10**5, b"[]", b'{"error": "no"}', b"5"]
)
def test_what_is_not_ovsdb_is_named(said: bytes) -> None:
    with served(lambda connection: (connection.recv(10**4), connection.sendall(said))) as address:
        assert "not OVSDB" in _read([f"tcp://{address}"]).problems[f"tcp://{address}"]


def test_nothing_but_questions_is_sent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Whatever a server answers, it is asked for one table, and its control socket for one status."""
    heard: list[object] = []
    name = '"], "method": "cluster/leave", "x": ["'
    server_id = "fabd56cf-e27e-4c4d-ab70-5c6b003a5410"
    row = {
        "name": name, "model": "clustered", "leader": True, "connected": True, "index": 4,
        "cid": ["uuid", server_id], "sid": ["uuid", server_id],
    }  # fmt: skip

    def talk(connection: socket.socket) -> None:
        heard.append(json.loads(connection.recv(10**4)))
        connection.sendall(json.dumps({"id": 0, "result": [{"rows": [row]}], "error": None}).encode())

    control = socket.socket(socket.AF_UNIX)
    control.bind(str(tmp_path / "a.ctl"))
    control.listen()
    monkeypatch.setattr(ovsdb, "CONTROL_SOCKETS", (f"{tmp_path}/*.ctl",))
    monkeypatch.setattr(ovsdb, "CONTROL_WITHIN_S", 0.1)
    with served(talk) as address, control:
        _read([f"tcp://{address}"])
        connection, _ = control.accept()
        with connection:
            heard.append(json.loads(connection.recv(10**4)))
    select = {"op": "select", "table": "Database", "where": [], "columns": list(ovsdb.COLUMNS)}
    assert heard == [
        {"id": 0, "method": "transact", "params": ["_Server", select]},
        {"id": 0, "method": "cluster/status", "params": [name]},
    ]


def test_a_leader_without_a_quorum_steps_down(monkeypatch: pytest.MonkeyPatch) -> None:
    """What the engine is told of this kind: check-quorum."""
    with ovsdb_run(3) as servers:
        monkeypatch.setattr(ovsdb, "CONTROL_SOCKETS", (f"{servers[0].control.parent}/*.ctl",))
        urls = [server.url for server in servers]
        (leader,) = {member.leader_id for member in _read(urls).members}
        last = next(server for server in servers if server.status().startswith(leader))
        for server in servers:
            if server is not last:
                server.kill()

        def is_leaderless() -> bool:
            told = [member for member in _read(urls).members if not member.problem]
            return [member.leader_id for member in told] == [""]

        wait_until(is_leaderless, "it steps down", every_s=0.1)


@in_namespace
@pytest.mark.long
def test_a_server_that_comes_back_deposes_the_leader_unless_all_wait_for_longer() -> None:
    """Open vSwitch 311: a follower's interface goes down for seconds, and up again."""
    machines = ("m2", "m3", "m4")
    add_machines(*machines)
    ip(HERE, "link add hub up type bridge")
    for name in machines:
        wire(HERE, name, name, "eth0")
        ip(HERE, f"link set {name} master hub")
        ip(name, f"address add 10.0.0.{name[1:]}/24 dev eth0")
        with at(name):
            write_sysctls({"net/ipv4/tcp_rto_max_ms": "1000"})
    with ovsdb_run(3, prefix="10.0.0", machines=machines) as servers:
        urls = [server.url for server in servers]
        ovsdb.CONTROL_SOCKETS = (f"{servers[0].control.parent}/*.ctl",)  # type: ignore[misc]

        def read() -> Snapshot:
            """As agents beside all servers tell."""
            told = {}
            for url, name in zip(urls, machines, strict=True):
                with at(name):
                    told[url] = endpoint_ask("ovsdb", url, Access(), tls_of("ovsdb", Access()))
            members = cluster_read(urls, Access(), (), told, kind="ovsdb").members
            variant = replace(ADAPTERS["ovsdb"].variant, election_timeout_ms=members[0].election_timeout_ms)
            return Snapshot(
                tuple(Member(one.name, None, one.term, one.leader_id or None) for one in members),
                variant=variant,
            )

        @contextmanager
        def follower_away() -> Iterator[None]:
            place = servers.index(_server_in_role(servers, "follower"))
            with unplugged(HERE, machines[place]):
                yield
            wait_until(lambda: is_one(read()), "all follow one leader", every_s=0.1)

        def is_one(snapshot: Snapshot) -> bool:
            views = {(one.leader, one.term) for one in snapshot.members}
            return len(views) == 1 and snapshot.members[0].leader is not None  # in an election all have none

        before = read()
        with follower_away():
            wait_until(
                lambda: FindingKind.TERM_INFLATION in {one.kind for one in diagnose(read())},
                "it is named",
                every_s=0.1,
            )
            assert "above the longest expected outage" in repairs(read())[-1].says
        assert _term(read()) > _term(before)

        leader = _server_in_role(servers, "leader")
        for timer_ms in ("1000", "2000", "4000", "8000"):  # it doubles at most
            leader.tell("cluster/change-election-timer", timer_ms)
            wait_until(lambda: f"timer: {timer_ms}\n" in leader.status(), "a new timer", every_s=0.05)  # noqa: B023
        time.sleep(3)  # a heartbeat comes every third of it, and sets the others' clocks
        before = read()
        with follower_away():
            time.sleep(2)
        time.sleep(4)  # whoever wanted to call an election has by now
        assert _term(read()) == _term(before)


def _server_in_role(servers: list[Server], role: str) -> Server:
    def in_role() -> list[Server]:
        return [one for one in servers if f"Role: {role}" in one.status()]

    return wait_until(in_role, f"a {role}", every_s=0.1)[0]


def _term(snapshot: Snapshot) -> int:
    return max(one.term or 0 for one in snapshot.members)

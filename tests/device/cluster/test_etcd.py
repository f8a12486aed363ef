"""Reading real etcd clusters, and the words for endpoints that are none."""

import signal
import socket
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest
from cryptography.x509.oid import ExtendedKeyUsageOID

from apps.cluster.agent.drivers.adapters import answer_of, endpoint_ask, write_try
from apps.cluster.agent.drivers.connection import tls_context
from apps.cluster.agent.drivers.reading import cluster_read
from apps.cluster.agent.drivers.values import Access, Answer, MemberReading, Told
from tests.device.cluster.etcd_access import _is_refused, _users_on, _why, served
from tests.device.in_namespace import in_namespace, ip
from tests.support.etcd import Authority, Etcd, etcd_run, free_port, guard_run, member_run
from tests.support.waiting import PATIENCE_S, wait_until


def _hear(connection: socket.socket) -> None:
    """Take the whole request: who closes before that resets the connection."""
    heard = b""
    while not heard.endswith(b"{}"):
        heard += connection.recv(10**4)


def _says(answer: bytes) -> Callable[[socket.socket], object]:
    return lambda connection: (_hear(connection), connection.sendall(answer))


def _stay_silent(connection: socket.socket) -> None:
    while connection.recv(10**4):
        pass


def _drip(connection: socket.socket) -> None:
    with suppress(OSError):  # until the other end has had enough
        while True:
            connection.sendall(b"H")
            time.sleep(0.1)


@pytest.mark.parametrize(
    ("talk", "words"),
    [
        (_says(b"\x00garbage\xff" * 9 + b"\n"), "not etcd"),
        (_says(b"HTTP/1.1 200 OK\r\n\r\n" + b"[" * 10**6), "not etcd"),
        (_says(b"HTTP/1.1 200 OK\r\n\r\n" + b"[" * 10**5), "not etcd"),
        (_says(b"HTTP/1.1 404 No\r\n\r\n<html>"), "not etcd"),
        (_stay_silent, "does not respond"),
        (_drip, "does not respond"),
    ],
    ids=["garbage", "endless", "nested", "web", "silent", "drip"],
)
def test_what_is_not_etcd_is_named(talk: Callable[[socket.socket], object], words: str) -> None:
    with served(talk) as address:
        assert words in _why(f"http://{address}")


def test_a_member_that_waits_for_the_others() -> None:
    with ExitStack() as stack:
        peers = [f"http://127.0.0.{number}:{free_port(f'127.0.0.{number}')}" for number in (2, 3)]
        url = f"http://127.0.0.2:{free_port('127.0.0.2')}"
        stack.enter_context(member_run("a", url, peers[0], f"a={peers[0]},b={peers[1]}"))
        wait_until(lambda: "refused" not in _why(url), "it listens", every_s=0.1)
        assert "start any stopped members" in _why(url)


def test_a_host_that_drops_packets() -> None:
    with closing(socket.create_server(("127.0.0.1", 0), backlog=0)) as full, ExitStack() as stack:
        place = full.getsockname()
        for _ in range(2):  # the kernel drops the packets of who comes later
            waiting = stack.enter_context(socket.socket())
            waiting.setblocking(False)
            waiting.connect_ex(place)
        assert "connection timed out" in _why(f"http://127.0.0.1:{place[1]}")


def test_nobody_listens() -> None:
    assert "host name does not resolve" in _why("http://a..b:2379")
    assert "connection refused" in _why(f"http://127.0.0.1:{free_port()}")
    assert "host name does not resolve" in _why("http://no-such-host.invalid:2379")


def _tls_options(folder: Path, authority: Authority, certificate: str, key: str) -> tuple[str, ...]:
    """Return how etcd is told to show this certificate, and to want one that the authority signed."""
    for name, text in {"ca": authority.pem, "certificate": certificate, "key": key}.items():
        (folder / name).write_text(text)
    return (
        "--client-cert-auth", "--trusted-ca-file", f"{folder}/ca",
        "--cert-file", f"{folder}/certificate", "--key-file", f"{folder}/key",
    )  # fmt: skip


@pytest.mark.parametrize(
    ("days", "address", "is_trusted", "words"),
    [
        (-1, "127.0.0.1", True, "has expired"),
        (9, "127.0.0.2", True, "for another address"),
        (9, "127.0.0.1", False, "not signed by a trusted CA"),
    ],
)
def test_wrong_certificates_are_named(
    days: int, address: str, is_trusted: bool, words: str, tmp_path: Path
) -> None:
    authority = Authority()
    options = _tls_options(tmp_path, authority, *authority.issue(days=days, address=address))
    access = Access((authority if is_trusted else Authority()).pem)
    with etcd_run("a", options=options, access=access, is_led=False) as (member,):
        assert words in _why(member.url, access)


def test_client_certificates(tmp_path: Path) -> None:
    authority, stranger = Authority(), Authority()
    certificate, key = authority.issue()
    access = Access(authority.pem, certificate, key)
    options = _tls_options(tmp_path, authority, certificate, key)
    with etcd_run("sécurité", options=options, access=access) as (member,):
        (told,) = cluster_read([member.url], access).members
        assert (told.name, told.problem) == ("sécurité", "")
        assert "client certificate" in _why(member.url, Access(authority.pem))
        assert "client certificate" in _why(member.url, Access(authority.pem, *stranger.issue()))
        assert "client certificate" in _why(member.url, Access(authority.pem, *authority.issue(days=-1)))
        assert "https://" in _why(member.url.replace("https", "http"))
    with pytest.raises(ValueError, match="PEM format, match"):
        tls_context(Access(authority.pem, certificate, stranger.issue()[1]))
    with pytest.raises(ValueError, match="CA certificate"):
        tls_context(Access("no certificate"))


def test_a_certificate_for_servers_only_breaks_the_gateway(tmp_path: Path) -> None:
    authority = Authority()
    options = _tls_options(tmp_path, authority, *authority.issue(uses=(ExtendedKeyUsageOID.SERVER_AUTH,)))
    access = Access(authority.pem, *authority.issue())
    with etcd_run("a", options=options, access=access, is_led=False) as (member,):
        assert "also valid for clients" in _why(member.url, access)


def test_users_and_client_certificates_at_once(tmp_path: Path) -> None:
    authority = Authority()
    nameless = Access(authority.pem, *authority.issue(name=""), user="root", password="right")
    options = _tls_options(tmp_path, authority, *authority.issue())
    with etcd_run("a", options=options, access=nameless) as (member,):
        _users_on(member, tls_context(nameless))
        assert [one.problem for one in cluster_read([member.url], nameless).members] == [""]
        assert "use one without" in _why(member.url, Access(authority.pem, *authority.issue()))


def test_user_and_password() -> None:
    """etcd 3.5.1 tells strangers what we ask; newer ones do not: one that stands before it refuses them too."""
    with etcd_run("a", options=("--pre-vote=false", "--election-timeout", "600")) as (member,):
        _users_on(member)
        with guard_run(member.url) as url:
            (told,) = cluster_read([url], Access(user="root", password="right")).members
            assert (told.problem, told.url) == ("", url)
            assert (told.has_pre_vote, told.election_timeout_ms) == (False, 600)
            assert "authentication failed" in _why(url, Access(user="root", password="wrong"))
            assert "user name is empty" in _why(url)


@pytest.mark.parametrize("count", [1, 2, 7])
def test_all_sizes(count: int) -> None:
    names = ["東京", "b", "Zürich 🚀", "d'<e>&\"", "e", "f", "x" * 200][:count]
    with etcd_run(*names) as members:
        told = cluster_read([members[0].url], Access()).members
        assert {member.name for member in told} == {name[:100] for name in names}
        assert {member.problem for member in told} == {""}


def test_members_are_found_from_one_and_strangers_and_removed_members_are_named() -> None:
    # The strict check would refuse a removal in the first five seconds.
    with etcd_run("a", "b", "c", options=("--strict-reconfig-check=false",)) as members:
        urls = [member.url for member in members]
        with etcd_run("other") as (other,):
            reading = cluster_read([urls[1], other.url], Access())
        assert sorted(member.name for member in reading.members) == ["a", "b", "c"]
        assert {member.problem for member in reading.members} == {""}
        assert len({(member.leader_id, member.term) for member in reading.members}) == 1
        assert "another cluster" in reading.problems[other.url]

        before = cluster_read(urls[:1], Access()).members
        last_word = endpoint_ask("etcd", urls[2], Access(), tls_context(Access()))
        gone = next(member for member in before if member.name == "c")
        remove = {"ID": str(int(gone.member_id, 16))}
        path = "/v3/cluster/member/remove"
        wait_until(lambda: not _is_refused(members[0], path, remove), "etcd lets a member go", every_s=0.2)
        members[2].process.wait(PATIENCE_S)  # it stops by itself
        reading = cluster_read(urls, Access(), before)
        assert {member.name for member in reading.members} == {"a", "b"}
        assert "if the member was removed, remove this endpoint too" in reading.problems[urls[2]]
        cut_off = cluster_read(urls, Access(), before, {urls[2]: last_word})
        assert {member.name for member in cut_off.members} == {"a", "b"}
        assert "removed from the cluster but is still running" in cut_off.problems[urls[2]]


def test_learners_answer_and_new_members_are_waited_for() -> None:
    with etcd_run("a") as (member,):
        peers = [f"http://127.0.0.9:{free_port('127.0.0.9')}"]
        listed = member.post("/v3/cluster/member/add", {"peerURLs": peers, "isLearner": True})["members"]
        (new,) = (one for one in cluster_read([member.url], Access()).members if one.is_learner)
        assert "has not started: start it" in new.problem
        own = next(one["peerURLs"][0] for one in listed if one.get("name") == "a")
        url = f"http://127.0.0.9:{free_port('127.0.0.9')}"
        cluster = f"a={own},new={peers[0]}"
        with ExitStack() as stack:
            started: list[Etcd] = []

            def learner() -> MemberReading:
                return next(one for one in cluster_read([member.url], Access()).members if one.is_learner)

            def answers() -> bool:
                # A member that cannot join at once gives up; its service manager would start it again.
                if not started or started[-1].process.poll() is not None:
                    run = member_run("new", url, peers[0], cluster, "--initial-cluster-state", "existing")
                    started.append(stack.enter_context(run))
                print(f"start {len(started)}: {(problem := learner().problem)}")
                return not problem

            wait_until(answers, "the learner answers", every_s=0.2)
            assert learner().leader_id
            assert "add all their endpoints" in _why(url)


def test_wrong_ports_of_etcd_and_a_gateway_that_is_off() -> None:
    with etcd_run("a") as (member,):
        peer = member.post("/v3/cluster/member/list", {})["members"][0]["peerURLs"][0]
        assert "use the client port" in _why(peer)
        assert "does not use TLS" in _why(member.url.replace("http", "https"))
    with etcd_run("a", options=("--enable-grpc-gateway=false",), is_led=False) as (member,):
        assert "set enable-grpc-gateway to true" in _why(member.url)
    with etcd_run("a", options=("--host-whitelist", "etcd.example"), is_led=False) as (member,):
        assert "--host-whitelist" in _why(member.url)


def test_a_port_for_grpc_only() -> None:
    """etcd 3.6 can have one. It begins as HTTP/2 does (RFC 9113, 3.4), with its settings, and hangs up."""
    with served(_says(b"\0\0\6\4\0\0\0\0\0\0\5\0\0\x40\0")) as address:
        assert "--listen-client-http-urls" in _why(f"http://{address}")


@in_namespace
def test_members_that_send_clients_to_their_own_host() -> None:
    """So does etcd unless told otherwise."""
    ip("address add 10.0.0.1/32 dev lo")
    ip("address add 10.0.0.2/32 dev lo")
    peers = {"a": "http://10.0.0.1:2380", "b": "http://10.0.0.2:2380"}
    cluster = ",".join(f"{name}={peer}" for name, peer in peers.items())
    with ExitStack() as stack:
        for name, peer in peers.items():
            url = peer.replace("2380", "2379")
            options = ("--advertise-client-urls", "http://localhost:2379")
            stack.enter_context(member_run(name, url, peer, cluster, *options))

        def problems() -> dict[str, str]:
            told = cluster_read(["http://10.0.0.1:2379"], Access()).members
            return {member.name: member.problem for member in told}

        wait_until(lambda: len(problems()) == 2, "a tells of both", every_s=0.2)
        assert problems()["a"] == ""
        assert "the loopback URL http://localhost:2379" in problems()["b"]


def test_writes_are_tried_and_change_nothing() -> None:
    context = tls_context(Access())
    with etcd_run("a", "b", "c", options=("--quota-backend-bytes", "100000")) as members:
        urls = [member.url for member in members]

        def revision() -> str:
            return str(members[0].post("/v3/maintenance/status", {})["header"]["revision"])

        before = revision()
        assert {_refusal(url) for url in urls} == {""}
        assert revision() == before
        told = endpoint_ask("etcd", urls[0], Access(), context)
        assert isinstance(told, dict)
        answer = answer_of("etcd", urls[0], {**told, "write": "it is late"})
        assert isinstance(answer, Answer)
        assert answer.refuses == "it is late"
        put = {"key": "YQ==", "value": "YWFh" * 5000}
        wait_until(lambda: _is_refused(members[0], "/v3/kv/put", put), "the database is full", every_s=0)

        def whys() -> set[str]:
            return {member.refuses[:20] for member in cluster_read(urls, Access()).members}

        wait_until(lambda: whys() == {"the database is full"}, "all have heard of it", every_s=0.1)
        assert "space exceeded" in _refusal(urls[1])


def _refusal(url: str, told: Told | None = None) -> str:
    context = tls_context(Access())
    return write_try("etcd", url, Access(), context, told or endpoint_ask("etcd", url, Access(), context))


def test_a_write_that_finds_no_quorum_ends_in_time() -> None:
    with etcd_run("a", "b") as members:
        _users_on(members[0])  # who may not write learns that only once the log has taken it
        url = members[0].url
        assert _refusal(url) == ""
        told = endpoint_ask("etcd", url, Access(), tls_context(Access()))
        members[1].process.send_signal(signal.SIGSTOP)
        assert "a test write timed out" in _refusal(url, told)
        wait_until(
            lambda: not cluster_read([url], Access()).members[0].leader_id, "nobody leads", every_s=0.2
        )
        assert _refusal(url) == "", "it is known without a try"

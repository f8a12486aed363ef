"""Reading ONOS and OpenDaylight, against answers like those in their source or documentation: neither runs here."""

import json
import threading
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from string import printable
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from apps.cluster.agent.drivers import etcd, onos, opendaylight
from apps.cluster.agent.drivers.adapters import ADAPTERS
from apps.cluster.agent.drivers.reading import cluster_read
from apps.cluster.agent.drivers.values import Access
from apps.cluster.agent.drivers.web import Web
from tests.support.etcd import free_port

LOGIN = "Basic b25vczpyb2Nrcw=="  # onos:rocks
ACCESS = Access(user="onos", password="rocks")
HOSTS = ("127.0.0.2", "127.0.0.3", "127.0.0.4")
# What a controller at an address answers to a path; None: not found.
Tell = Callable[[str, str], object]


@contextmanager
def controllers_run(tell: Tell, hosts: tuple[str, ...] = HOSTS) -> Iterator[tuple[list[str], list[str]]]:
    """Serve controllers at one port; yields their URLs, and every request that they hear."""
    heard: list[str] = []

    class Controller(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            heard.append(f"{self.command} {self.path}")
            told = tell(self.connection.getsockname()[0], self.path)
            is_known = self.headers.get("Authorization") == LOGIN
            content = json.dumps(told).encode() if is_known else b"<html>Unauthorized</html>"
            self.send_response(401 if not is_known else 404 if told is None else 200)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        def log_message(self, *_: object) -> None:
            pass

    port = free_port(hosts[0])
    with ExitStack() as stack:
        for host in hosts:
            server = stack.enter_context(ThreadingHTTPServer((host, port), Controller))
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
            stack.callback(server.shutdown)
        yield [f"http://{host}:{port}" for host in hosts], heard


def onos_tells(host: str, path: str, cut: Collection[str] = ()) -> object:
    """Answer as an ONOS controller; those of ``cut`` do not hear each other."""
    nodes = [
        {"id": f"onos-{one[-1]}", "ip": one, "tcpPort": 9876, "status": "READY"}
        for one in HOSTS
        if one == host or not {one, host} <= {*cut}
    ]
    answers: Mapping[str, object] = {
        "/onos/v1/cluster": {"nodes": nodes},
        "/onos/v1/system": {"node": host, "version": "2.7.0", "clusterId": "onos", "nodes": 3, "devices": 9},
    }
    return answers.get(path)


def _opendaylight(host: str, path: str) -> object:
    def shard(one: str) -> str:
        return f"member-{one[-1]}-shard-default-config"

    peers = [one for one in HOSTS if one != host]
    place = "pekko://opendaylight-cluster-data@{}:2550/user/shardmanager-config/{}"
    status: dict[str, Any] = {
        "ShardName": shard(host), "Leader": shard("3"), "RaftState": "Leader" if host[-1] == "3" else "Follower",
        "CurrentTerm": 7, "LastIndex": 5, "LastTerm": 6, "LastLogIndex": 5, "CommitIndex": 5, "Voting": True,
        "PeerAddresses": ", ".join(f"{shard(one)}: {place.format(one, shard(one))}" for one in peers),
        "FollowerInfo": [{"id": shard(one), "active": one[-1] != "4"} for one in peers if host[-1] == "3"],
        "PeerVotingStates": ", ".join(f"{shard(one)}: {str(one[-1] != '4').lower()}" for one in peers),
    }  # fmt: skip
    shards = [f"member-{host[-1]}-shard-topology-config", shard(host)]
    answers = {
        opendaylight.MANAGER: {"LocalShards": shards, "SyncStatus": True, "MemberName": f"member-{host[-1]}"},
        f"{opendaylight.BEANS}Shards,name={shard(host)}": status,
    }
    return {"value": answers[path], "status": 200, "timestamp": 1} if path in answers else None


def test_onos_tells_its_controllers_but_no_leader() -> None:
    with controllers_run(onos_tells) as (urls, heard):
        reading = cluster_read(urls[:1], ACCESS, kind="onos")
        assert [(member.name, member.url, member.problem) for member in reading.members] == [
            (f"onos-{url.split(':')[1][-1]}", url, "") for url in urls
        ]
        assert {member.leader_id for member in reading.members} == {""}
        assert {*heard} == {"GET /onos/v1/cluster"}
        assert "authentication failed" in cluster_read(urls[:1], Access(), kind="onos").problems[urls[0]]


def test_opendaylight_tells_all_of_its_log() -> None:
    with controllers_run(_opendaylight) as (urls, heard):
        reading = cluster_read(urls[:1], ACCESS, kind="opendaylight")
        assert sorted((member.name, member.url, member.problem) for member in reading.members) == [
            (f"member-{index}", url, "") for index, url in enumerate(urls, 2)
        ]
        told = {(one.leader_id, one.term, one.log_term, one.log_index) for one in reading.members}
        assert told == {("member-3", 7, 6, 5)}
        assert [member.name for member in reading.members if member.is_learner] == ["member-4"]
        assert [one.hears for one in reading.members if one.hears] == [{"member-2": True, "member-4": False}]
        assert all(request.startswith("GET /jolokia/read/") for request in heard)


def test_an_isolated_opendaylight_leader_does_not_lead():
    def isolated(host, path):
        return json.loads(
            json.dumps(_opendaylight(host, path)).replace(
                '"RaftState": "Leader"', '"RaftState": "IsolatedLeader"'
            )
        )

    with controllers_run(isolated, HOSTS[1:2]) as (urls, _):
        reading = cluster_read(urls, ACCESS, kind="opendaylight")
    assert [(one.name, one.leader_id) for one in reading.members if not one.problem] == [("member-3", "")]


def test_an_onos_controller_is_starting_until_it_is_ready():
    def starting(host, path):
        told = onos_tells(host, path)
        told["nodes"][1]["status"] = "ACTIVE"
        return told

    with controllers_run(starting) as (urls, _):
        reading = cluster_read(urls, ACCESS, kind="onos")
    assert [one.name for one in reading.members if "still starting" in one.problem] == ["onos-3"]


def test_a_controller_that_never_started_has_no_address() -> None:
    def without_place(host: str, path: str) -> object:
        return json.loads(
            json.dumps(_opendaylight(host, path)).replace("pekko://opendaylight-cluster-data@127.0.0.4", "")
        )

    with controllers_run(without_place, HOSTS[:2]) as (urls, _):
        reading = cluster_read(urls, ACCESS, kind="opendaylight")
    assert "has not started" in {one.name: one.problem for one in reading.members}["member-4"]


@pytest.mark.parametrize("kind", ["onos", "opendaylight"])
def test_other_answers_are_named(kind: str) -> None:
    for told, words in ((None, "HTTP status 404"), ([], "not O"), ({"value": 5, "status": 200}, "not O")):
        with controllers_run(lambda _, __, told=told: told, HOSTS[:1]) as (urls, _):  # type: ignore[misc]
            assert words in cluster_read(urls, ACCESS, kind=kind).problems[urls[0]]


def test_no_answer_makes_us_ask_for_what_acts() -> None:
    """A name that a controller tells becomes part of the next request: only names do."""
    hostile = "x/../../exec/java.lang:type=Memory/gc?-shard-default-config"
    with controllers_run(lambda *_: {"value": {"LocalShards": [hostile]}, "status": 200}) as (urls, heard):
        assert "not OpenDaylight" in cluster_read(urls, ACCESS, kind="opendaylight").problems[urls[0]]
    assert {*heard} == {f"GET {opendaylight.MANAGER}"}


ALLOWED = {"etcd": etcd.ALLOWED, "onos": onos.ALLOWED, "opendaylight": opendaylight.ALLOWED}
ACTS = (
    "GET /onos/v1/mastership", "PUT /onos/v1/mastership", "GET /onos/v1/mastership/x/request", "POST /onos/v1/cluster",
    "GET /onos/v1/cluster/../mastership", "GET /jolokia/exec/a:b=c/d", "POST /jolokia/read", "GET /jolokia/write/a/b/c",
    "POST /v3/kv/put", "POST /v3/cluster/member/remove", "POST /v3/maintenance/transfer-leadership",
)  # fmt: skip


class _Silence:
    """A connection on which nobody may speak."""

    def __getattr__(self, name: str) -> Any:
        raise AssertionError(f"{name} was called")


@given(
    st.sampled_from(sorted(ALLOWED)),
    st.sampled_from(ACTS)
    | st.builds("{} /{}".format, st.sampled_from(["GET", "POST", "PUT", "DELETE"]), st.text(printable)),
)
def test_what_is_not_allowed_is_not_sent(kind: str, request: str) -> None:
    method, path = request.split(" ", 1)
    web = Web(_Silence(), ADAPTERS[kind].schemes[0] + "://a:1", ALLOWED[kind], {})  # type: ignore[arg-type]
    with pytest.raises(ValueError, match="only read"):
        web.ask(method, path)

"""Behaviour of other releases and configurations. etcd 3.6, ONOS and Atomix are rebuilt from their source."""

import json
import signal
import ssl
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from apps.cluster.agent.drivers import etcd
from apps.cluster.agent.drivers.adapters import answer_of, endpoint_ask, tls_of, write_try
from apps.cluster.agent.drivers.etcd_settings import file_settings
from apps.cluster.agent.drivers.reading import cluster_read
from apps.cluster.agent.drivers.values import Access, MemberReading
from apps.cluster.engine.values import FindingKind
from apps.cluster.selectors import ClusterLine, cluster_line, cluster_list
from apps.cluster.services.readings import clusters_read
from nfvportal.datapath.linux.commands import find_program, run_command
from nfvportal.lab.programs import find_etcd
from nfvportal.server.tether import tether
from tests.device.cluster.etcd_access import _is_refused, _users_on, _why
from tests.support.etcd import etcd_run, free_port
from tests.support.ovsdb import ovsdb_run, why_not
from tests.support.waiting import wait_until
from tests.unit.cluster.mock_controllers import ACCESS, HOSTS, controllers_run, onos_tells
from tests.unit.cluster.rest_calls import _enter

ROOT = Access(user="root", password="right")
LOGIN = "/v3/auth/authenticate"
FAST = ("--bcrypt-cost=4", "--heartbeat-interval=20", "--election-timeout=200")
needs_ovsdb = pytest.mark.skipif(bool(why_not()), reason=why_not())


@contextmanager
def as_etcd_36(url: str) -> Iterator[tuple[str, list[str]]]:
    """Proxy a real member with the changes of 3.6; yields the URL and the requested paths.

    Errors lose their ``error`` field, and Status gets the check for the role root that Hash already has.
    """
    paths: list[str] = []

    class Gateway(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            paths.append(self.path)
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))) or None
            headers = {name: value for name, value in self.headers.items() if name == "Authorization"}
            try:
                for path in [*(["/v3/maintenance/hash"] if self.path.endswith("/status") else []), self.path]:
                    with urlopen(Request(url + path, body, headers), timeout=120) as response:
                        status, content = 200, response.read()
            except HTTPError as error:
                with error:
                    old = json.load(error)
                message = old["message"].replace("auth: ", "etcdserver: ")
                status, content = error.code, json.dumps({"code": old["code"], "message": message}).encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        def do_GET(self) -> None:
            self.do_POST()

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Gateway) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", paths
        finally:
            server.shutdown()


@contextmanager
def running(*command: object, **options: object) -> Iterator[None]:
    with subprocess.Popen(
        command, stderr=subprocess.DEVNULL, preexec_fn=tether(signal.SIGKILL), **options
    ) as process:
        try:
            yield
        finally:
            process.kill()


def member_at(url: str, access: Access = ROOT) -> MemberReading:
    reading = cluster_read([url], access)
    assert url not in reading.problems
    return next(one for one in reading.members if one.url == url)


def write_error(url: str, write_url: str = "") -> str:
    context = tls_of("etcd", ROOT)
    return write_try("etcd", write_url or url, ROOT, context, endpoint_ask("etcd", url, ROOT, context))


@pytest.mark.slow
def test_etcd_36_needs_one_login_which_outlasts_the_leader() -> None:
    with etcd_run("a", "b", options=FAST[:1]) as (member, other), as_etcd_36(member.url) as (url, paths):
        member.post("/v3/auth/user/add", {"name": "reader", "password": "right"})
        _users_on(member)
        assert "user name is empty" in _why(url)
        assert "authentication failed" in _why(url, Access(user="root", password="wrong"))
        assert "the role root" in _why(url, Access(user="reader", password="right"))
        paths.clear()
        assert [write_error(url) for _ in range(3)] == [""] * 3
        assert paths.count(LOGIN) == 1
        etcd._tokens[url, ROOT] = "expired.1"
        assert member_at(url).leader_id
        other.kill()
        wait_until(lambda: not member_at(url).leader_id, "it reports the loss of its leader", every_s=0.2)
        assert paths.count(LOGIN) == 2


def test_a_rejected_write_is_never_a_success() -> None:
    with (
        etcd_run("a", options=(*FAST, "--quota-backend-bytes=100000")) as (member,),
        as_etcd_36(member.url) as (url, _),
    ):
        assert write_error(url) == ""
        put = {"key": "YQ==", "value": "YWFh" * 5000}
        wait_until(lambda: _is_refused(member, "/v3/kv/put", put), "the database is full", every_s=0)
        assert "space exceeded" in write_error(url)
        assert "a test write failed" in write_error(url, f"http://127.0.0.1:{free_port()}")


@pytest.mark.parametrize("source", ["environment", "file"])
def test_etcd_settings_outside_the_command_line(source: str, tmp_path: Path) -> None:
    url, peer = (f"http://127.0.0.2:{free_port('127.0.0.2')}" for _ in range(2))
    settings = {
        "name": "a", "listen-client-urls": url, "advertise-client-urls": url, "listen-peer-urls": peer,
        "initial-advertise-peer-urls": peer, "initial-cluster": f"a={peer}", "enable-grpc-gateway": "true",
        "pre-vote": "false", "election-timeout": "500",
    }  # fmt: skip
    variables = {f"ETCD_{name.upper().replace('-', '_')}": value for name, value in settings.items()}
    if source == "file":
        (tmp_path / "etcd.yml").write_text("".join(f"{name}: {value}\n" for name, value in settings.items()))
        variables = {"ETCD_CONFIG_FILE": "etcd.yml", "ETCD_ELECTION_TIMEOUT": "900"}
    with running(find_etcd(), env=variables, cwd=tmp_path), as_etcd_36(url) as (proxy, _):
        wait_until(lambda: cluster_read([url], ROOT).members, "it responds", every_s=0.1)
        local, remote = member_at(url), member_at(proxy)
    assert (local.has_pre_vote, local.election_timeout_ms) == (False, 500)
    assert (remote.has_pre_vote, remote.election_timeout_ms) == (None, None)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    "text",
    [
        "pre-vote: false # for now\r\n'election-timeout' : 700\r\n# before, pre-vote: true",
        '{"name":"a#1","pre-vote":false,"election-timeout":700}',
    ],
)
def test_etcd_configuration_files(text: str, encoding: str) -> None:
    assert file_settings(text.encode(encoding)) == {"pre-vote": "false", "election-timeout": "700"}


@pytest.mark.slow
@needs_ovsdb
def test_certificates_from_ovs_pki(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    default = ssl.create_default_context

    def as_in_python_313(**options: str) -> ssl.SSLContext:
        context = default(**options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", as_in_python_313)
    monkeypatch.chdir(tmp_path)
    for step in (["init"], ["req+sign", "db", "switch"]):
        run_command(
            ["ovs-pki", "--batch", f"--dir={tmp_path}/pki", f"--log={tmp_path}/log", *step], timeout_s=120
        )
    files = {
        "ca-cert": "pki/switchca/cacert.pem",
        "certificate": "db-cert.pem",
        "private-key": "db-privkey.pem",
    }
    access = Access(*((tmp_path / file).read_text() for file in files.values()))
    with ovsdb_run(
        2, *(f"--{flag}={tmp_path / file}" for flag, file in files.items()), scheme="ssl"
    ) as servers:
        assert cluster_read([server.url for server in servers], access, kind="ovsdb").problems == {}


@needs_ovsdb
@pytest.mark.parametrize("known_id", [[], ["--cid=fabd56cf-e27e-4c4d-ab70-5c6b003a5410"]])
def test_a_joining_ovsdb_server_is_no_member(known_id: list[str], tmp_path: Path) -> None:
    port, peers = free_port(), [f"tcp:127.0.0.1:{free_port()}" for _ in range(2)]
    url = f"tcp://127.0.0.1:{port}"
    run_command(["ovsdb-tool", *known_id, "join-cluster", f"{tmp_path}/db", "Controllers", *peers])
    with running(
        find_program("ovsdb-server"), tmp_path / "db", "--unixctl=none", f"--remote=ptcp:{port}:127.0.0.1"
    ):
        wait_until(
            lambda: isinstance(endpoint_ask("ovsdb", url, ROOT, tls_of("ovsdb", ROOT)), dict), "it responds"
        )
        reading = cluster_read([url], Access(), kind="ovsdb")
    assert reading.members == ()
    assert "has not joined the cluster yet" in reading.problems[url]


def polled() -> ClusterLine:
    clusters_read()
    return cluster_line(cluster_list().get())


@pytest.mark.django_db
def test_partitioned_onos_controllers_stay_members_and_have_no_quorum_to_lose() -> None:
    cut: set[str] = set()
    with controllers_run(lambda host, path: onos_tells(host, path, cut)) as (urls, _):
        _enter("onos", urls[:1], user="onos", password="rocks")
        assert polled().state == "up"
        cut |= {*HOSTS}
        line = polled()
    assert (line.state, line.responding_count) == ("degraded", 3)
    assert [finding.kind for finding in line.findings] == [FindingKind.CUT_PATH]


def test_onos_behind_nat_is_polled_while_its_stores_hang() -> None:
    quorum = threading.Event()

    def translated(_: str, path: str) -> object:
        if path.endswith("/system"):
            quorum.wait(120)
        return onos_tells(HOSTS[1], path)

    with controllers_run(translated, ("127.0.0.9",)) as ((url,), _):
        names = []
        for change in (quorum.set, quorum.clear):
            change()
            answer = answer_of("onos", url, endpoint_ask("onos", url, ACCESS, tls_of("onos", ACCESS)))
            names.append(answer if isinstance(answer, str) else answer.member_id)
        quorum.set()
    assert names == ["onos-3"] * 2


@pytest.mark.django_db
def test_atomix_nodes_are_the_raft_members() -> None:
    cut: set[str] = set()

    def atomix(host: str, path: str) -> object:
        nodes = {one: {"id": f"atomix-{one[-1]}", "host": one, "port": 5679} for one in HOSTS}
        reached = [node for one, node in nodes.items() if one == host or not {one, host} <= cut]
        controller = {"id": "onos-1", "host": "127.0.0.9", "port": 9876}
        return {"/v1/cluster/node": nodes[host], "/v1/cluster/nodes": [*reached, controller]}.get(path)

    with controllers_run(atomix) as (urls, _):
        _enter("atomix", urls, user="onos", password="rocks")
        assert polled().state == "up"
        cut |= {*HOSTS}
        line = polled()
    assert (line.state, line.findings[0].kind) == ("down", FindingKind.NO_QUORUM)

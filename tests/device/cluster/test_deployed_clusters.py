"""Deployed clusters on real agents. The etcd on PATH is used, or else that of the virtual environment."""

import shutil
import signal
import socket
import ssl
import subprocess
from contextlib import suppress
from http.client import HTTPException

import pytest

from apps.cluster.agent.drivers.connection import tls_context
from apps.cluster.agent.drivers.values import RefusedError
from apps.cluster.agent.server.etcd_admin import EtcdAdmin
from apps.cluster.agent.server.spec import parse_server_spec
from apps.cluster.models import DeploymentClient
from nfvportal.datapath.linux.commands import find_program
from nfvportal.portal.fleet.agent_archive import agent_archive
from tests.device.cluster.etcd_requests import NO_CONNECTION, expect, request, wait_monitored, watching
from tests.support.consensus import API, NAMES, deployed, map_call
from tests.support.devices import desired_spec
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = pytest.mark.django_db


def check_credentials(service, writer):
    address = service.addresses["m1"]
    reader = service.connection("reader", is_read_only=True)
    expect("kept", reader, address, "range", key="app/a")
    expect("permission denied", reader, address, "put", key="app/a")
    expect("permission denied", writer, address, "put", key="app0")
    expect("user name is empty|permission denied", {**writer, "user": ""}, address, "range", key="app/a")
    assert "etcdserver" in request(reader, address, "/version")
    assert request({**reader, "client_certificate": ""}, address, "/version") == NO_CONNECTION
    assert request(reader, address, "/version", port=2380) == NO_CONNECTION

    (outdated,) = parse_server_spec(desired_spec("m1", "cluster.server"))
    with watching(reader, address, "app/watched") as watch:
        service.change("delete", f"{API}clients/{DeploymentClient.objects.get(name='reader').pk}/")
        service.wait_ready()
        expect("^ok$", writer, address, "put", key="app/watched", value="hidden")
        with suppress(ConnectionError, HTTPException, ssl.SSLError):
            assert b"events" not in watch.readline()
    assert request(reader, address, "/version") == NO_CONNECTION
    login = {name: reader[name] for name in ("user", "password")}
    expect("authentication failed", writer | login, address, "range", key="app/a")

    def is_fenced():
        admin = EtcdAdmin(outdated, address, tls_context(outdated.access))
        with pytest.raises(RefusedError) as caught:
            admin.log_in() or next(admin.changes())
        return "newer configuration" in str(caught.value)

    wait_until(is_fenced, "an outdated spec cannot restore the client")


@pytest.mark.long
def test_the_life_of_an_etcd_cluster(tmp_path):
    with deployed("etcd", tmp_path) as service:
        writer, addresses = service.connection("writer", prefix="app/"), service.addresses
        expect("^ok$", writer, addresses["m2"], "put", key="app/a", value="kept")
        leader = wait_monitored(service, NAMES)
        check_credentials(service, writer)

        service.add_device("m4")
        service.wait_ready()
        # The leader's machine dies.
        first, second = (name for name in NAMES if name != leader)
        service.stop_agent(leader)
        service.kill(leader)
        service.post(f"{service.url}replace/", {"member": leader, "device": "m4"})
        service.wait_ready()
        expect("kept", writer, addresses["m4"], "range", key="app/a")

        # Another loses its disk, and is rebuilt in place.
        service.stop_agent(first)
        service.kill(first)
        shutil.rmtree(service.folder(first))
        service.start_agent(first)
        service.wait(
            lambda status: "data is missing" in str(status) and str(status).count("'running'") == 2,
            "it does not start empty",
        )
        service.post(f"{service.url}replace/", {"member": first, "device": first})
        service.wait_ready()
        service.kill("m4")
        for name in (first, second, "m4"):
            expect("kept", writer, addresses[name], "range", key="app/a")
        wait_monitored(service, [f"{first}+2", second, "m4+1"])

        backup = f". ./etcdctl.env && {find_program('etcdctl')} snapshot save backup.db"
        subprocess.run(["sh", "-c", backup], cwd=service.folder(second), check=True, timeout=PATIENCE_S)


@pytest.mark.long
def test_etcd_grows_and_drops_a_leader_without_an_agent(tmp_path):
    with deployed("etcd", tmp_path) as service:
        file, addresses = service.connection(), service.addresses
        expect("^ok$", file, addresses["m1"], "put", key="a", value="kept")
        service.add_device("m4")
        service.add_device("m5")
        service.wait_ready()
        service.change("patch", service.url, {"members": [{"device": name} for name in addresses]})
        service.wait_ready()
        for address in addresses.values():
            expect("^ok$", file, address, "put", key="b")
            expect("kept", file, address, "range", key="a")
            expect("user name is empty|permission denied", {**file, "user": ""}, address, "range", key="a")

        leader = wait_monitored(service, [*NAMES, "m4+1", "m5+1"]).removesuffix("+1")
        service.stop_agent(leader)
        service.change("patch", service.url, {"members": [{"device": name} for name in service.running]})
        service.wait_ready()
        wait_until(lambda: not service.pid(leader), "the removed member has stopped")
        for name in service.running:
            service.kill(name)
        for name in service.running:
            expect("kept", file, addresses[name], "range", key="a")


@pytest.mark.long
def test_the_life_of_a_raft_cluster(tmp_path):
    (archive := tmp_path / "agent.zip").write_bytes(agent_archive())
    with deployed("raft", tmp_path, code=archive) as service:
        file = service.connection()
        map_call(file, "write", "a", "kept")
        wait_monitored(service, NAMES)

        pid = service.pid("m1")
        service.stop_agent("m1", signal.SIGTERM)
        service.start_agent("m1")
        service.connection("second")
        assert service.pid("m1") == pid

        service.stop_agent("m3")
        for name in NAMES:
            service.kill(name)
        assert map_call(file, "read", "a").text == "kept"
        with socket.create_server((service.addresses["m3"], 4750)):
            service.start_agent("m3")
            service.wait(
                lambda status: "already in use" in status["members"][2]["detail"], "the cause is shown"
            )

        service.change("patch", service.url, {"is_protected": False})
        service.change("delete", service.url)
        service.sync()
        wait_until(lambda: not any(map(service.pid, NAMES)), "all servers have stopped")
        assert b"kept" in b"".join((service.folder(name) / "data/raft.log").read_bytes() for name in NAMES)

"""``nfvportal serve``, which a container runs: the portal behind its own nginx."""

import os
import signal
import socket

import pytest

from nfvportal.server.postgres import postgres_plan
from tests.bed.client import Operator
from tests.bed.network import private_namespaces
from tests.bed.portal import MANAGE, PASSWORD, READY_WITHIN_S, WholePortal, portal_folder
from tests.bed.processes import spawn
from tests.support.template import tables_copy
from tests.support.waiting import wait_until

NAME = "portal.example.net"


@pytest.mark.skipif(os.geteuid() != 0, reason="its fixed ports need a network namespace")
def test_it_serves_https_with_a_certificate_of_its_own_and_restarts_nginx(monkeypatch):
    with portal_folder() as folder, WholePortal(folder) as portal:
        portal.paths.make_directories()
        tables_copy(postgres_plan(portal.paths, {}))
        with private_namespaces():
            portal.process = spawn([*MANAGE, "serve", NAME], folder / "up.out", env=portal.environment)
            wait_until(
                lambda: "  nginx" in portal.output() or not portal.is_running,
                "it starts",
                within_s=READY_WITHIN_S,
            )
            assert f"https://{NAME}/" in portal.output()
            resolve = socket.getaddrinfo
            monkeypatch.setattr(socket, "getaddrinfo", lambda _, *rest: resolve("127.0.0.1", *rest))
            monkeypatch.setenv("SSL_CERT_FILE", str(portal.paths.state / "tls/certificate.pem"))
            operator = Operator(f"https://{NAME}:8443", PASSWORD.search(portal.output())[1])
            status, headers, _ = operator.browser.request("GET", "/")
            assert status == 200
            assert headers["strict-transport-security"]

            wait_until(lambda: "nginx" in portal.instance()["pids"], "nginx is listed")
            portal.wait_replaced("nginx", portal.kill("nginx", signal.SIGKILL))
            wait_until(_listens, "nginx listens again")
            assert operator.rows("inventory/devices") == []
            portal.stop()
            assert portal.process.returncode == 0
            assert not _listens()


def _listens():
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", 8443)) == 0

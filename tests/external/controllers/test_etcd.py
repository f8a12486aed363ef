"""Monitoring of the etcd on ``PATH``, with logins. ``run.sh`` also runs the deployment and relay tests on it."""

import pytest

from apps.cluster.agent.drivers.adapters import endpoint_ask, tls_of
from apps.cluster.agent.drivers.reading import cluster_read
from apps.cluster.agent.drivers.values import Access
from tests.bed.members import etcd_post
from tests.device.cluster.monitoring import monitored
from tests.external.controllers.beds import needs_controllers, record

pytestmark = [needs_controllers, pytest.mark.django_db]


def test_a_user_without_a_role_may_monitor():
    with monitored(3) as bed:
        bed.register()
        for name in ("root", "monitor"):
            etcd_post("m1", "/v3/auth/user/add", {"name": name, "password": "secret"})
        etcd_post("m1", "/v3/auth/role/add", {"name": "root"})
        etcd_post("m1", "/v3/auth/user/grant", {"user": "root", "role": "root"})
        etcd_post("m1", "/v3/auth/enable", {})
        access, url = Access(user="monitor", password="secret"), bed.url("m1")
        assert "configure a user" in cluster_read([url], Access()).problems[url]
        reading = cluster_read([url], access, tries_writes=True)
        assert [(one.problem, one.refuses, one.peer_port) for one in reading.members] == [("", "", 2380)] * 3
        told = {
            bed.url(name): endpoint_ask("etcd", bed.url(name), access, tls_of("etcd", access))
            for name in bed.names
        }
        record(f"etcd-{told[url]['version'].rpartition('.')[0]}", told)

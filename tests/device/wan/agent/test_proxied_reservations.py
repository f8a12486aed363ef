"""Connections that the TCP proxy already carries, when a reservation starts to require encryption."""

from contextlib import ExitStack

import pytest

from tests.device.wan.agent.connections import carries, connection, passes
from tests.device.wan.agent.internet_bed import HOST, SERVER, internet_bed
from tests.device.wan.agent.internet_probes import needs_root_and_wireguard
from tests.device.wan.agent.lan_specs import apply
from tests.device.wan.agent.reserved_load import reservation
from tests.support.waiting import wait_until

pytestmark = needs_root_and_wireguard
NEW, UPLOAD, DOWNLOAD, UNENCRYPTED = range(6999, 7003)
RESERVATIONS = [
    reservation(1, 2, ["fiber"], requires_encryption=True, matches=[{"remote_ports": f"{NEW}-{DOWNLOAD}"}]),
    reservation(2, 2, ["fiber"]),
]


def test_proxied_connections_end_once_they_require_encryption():
    with internet_bed() as bed, ExitStack() as stack:
        apply(bed, "headquarters", has_proxy=True, qos_mbps=100)
        bed.wait_proxy()
        wait_until(lambda: carries(bed, "host", "net", SERVER), "the host reaches the Internet")
        clients, servers = {}, {}
        for port in (UPLOAD, DOWNLOAD, UNENCRYPTED):
            clients[port], servers[port] = stack.enter_context(connection(bed, "host", "net", SERVER, port))
            assert passes(clients[port], servers[port])
            assert HOST in bed.run("a", f"ss -Htn state established src {SERVER}:{port}"), "it is proxied"

        reserved = {"reservations": RESERVATIONS}
        apply(bed, "headquarters", has_proxy=True, qos_mbps=100, edit=lambda spec: spec | reserved)
        for sender, receiver in ((clients[UPLOAD], servers[UPLOAD]), (servers[DOWNLOAD], clients[DOWNLOAD])):
            assert not passes(sender, receiver)
            with pytest.raises(ConnectionResetError):
                sender.recv(1)
        assert passes(clients[UNENCRYPTED], servers[UNENCRYPTED])
        with connection(bed, "host", "net", SERVER, NEW) as (client, server):
            assert passes(client, server)
            assert passes(server, client)

"""Connections that the TCP proxy already carries, when a reservation starts to require encryption."""

from contextlib import ExitStack

import pytest

from tests.bed.network import on
from tests.bed.offline_wan import HOST, PORT, needs_root_and_wireguard, offline_wan, wait_proxy
from tests.bed.traffic import connection, connects, passes
from tests.bed.wan_specs import SERVER
from tests.device.wan.agent.reserved_load import reservation
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = needs_root_and_wireguard
NEW, UPLOAD, DOWNLOAD, UNENCRYPTED = range(6999, 7003)
RESERVATIONS = [
    reservation(1, 2, ["fiber"], requires_encryption=True, matches=[{"remote_ports": f"{NEW}-{DOWNLOAD}"}]),
    reservation(2, 2, ["fiber"]),
]


def test_proxied_connections_end_once_they_require_encryption():
    with offline_wan() as wan, ExitStack() as stack:
        wan.configure("headquarters", has_proxy=True, qos_mbps=100)
        wait_proxy()
        wait_until(lambda: connects("host", "net", SERVER, PORT), "the host reaches the Internet")
        clients, servers = {}, {}
        for port in (UPLOAD, DOWNLOAD, UNENCRYPTED):
            clients[port], servers[port] = stack.enter_context(connection("host", "net", SERVER, port))
            assert passes(clients[port], servers[port], wait_s=PATIENCE_S)
            assert HOST in on("a-gw", f"ss -Htn state established src {SERVER}:{port}"), "it is proxied"

        reserved = {"reservations": RESERVATIONS}
        wan.configure("headquarters", has_proxy=True, qos_mbps=100, edit=lambda spec: spec | reserved)
        for sender, receiver in ((clients[UPLOAD], servers[UPLOAD]), (servers[DOWNLOAD], clients[DOWNLOAD])):
            assert not passes(sender, receiver)
            with pytest.raises(ConnectionResetError):
                sender.recv(1)
        assert passes(clients[UNENCRYPTED], servers[UNENCRYPTED], wait_s=PATIENCE_S)
        with connection("host", "net", SERVER, NEW) as (client, server):
            assert passes(client, server, wait_s=PATIENCE_S)
            assert passes(server, client, wait_s=PATIENCE_S)

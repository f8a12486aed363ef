"""A branch follows the DNS name of its headquarters. The resolver is scripted, to control when it responds."""

import asyncio
import queue
import shutil
import socket
import threading

import pytest

from apps.wan.formats.gateway_spec import parse_gateway_spec
from apps.wan.gateway.agent import role as gateway_module
from apps.wan.gateway.agent.role import Gateway
from apps.wan.pairs.agent.tunnels import endpoint_names
from apps.wan.pairs.agent.tunnels.endpoint_names import EndpointNames
from nfvportal.agent import portal_names
from tests.bed.network import HERE, add_machines, on, wire
from tests.bed.offline_wan import needs_root_and_wireguard
from tests.bed.wan_specs import HEADQUARTERS, spec_of
from tests.device.in_namespace import add_wire, in_namespace, ip
from tests.support.waiting import PATIENCE_S
from tests.support.web import eventually
from tests.unit.wan.agent.specs import Context, changed

pytestmark = needs_root_and_wireguard


@pytest.fixture(autouse=True)
def no_system_name_servers(monkeypatch):
    monkeypatch.setattr(portal_names, "RESOLVER_FILES", ())


@in_namespace
def test_the_last_good_address_survives_failures_and_restarts(tmp_path, monkeypatch):
    lookups = queue.Queue()

    def getaddrinfo(name, port, **_):
        lookups.put(response := queue.Queue())
        if addresses := response.get(timeout=PATIENCE_S):
            return [(0, 0, 0, "", (address, 0)) for address in addresses]
        raise socket.gaierror("no response")

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    monkeypatch.setattr(endpoint_names, "RESOLVE_EVERY_S", 0)
    spec = changed(spec_of("a", ""), ("links", 0, "tunnel", "endpoint_name"), "hq.example.com")
    asked, changes = dict(enumerate(parse_gateway_spec(spec))), []

    def endpoint(names):
        return names.resolved(asked)[0].spec.links[0].tunnel.endpoint

    async def scenario():
        names = EndpointNames(tmp_path, lambda: changes.append(1))
        assert endpoint(names) == HEADQUARTERS
        for response, expected in (
            (["2001:db8::1", "192.0.2.7"], "192.0.2.7"),
            ([], "192.0.2.7"),
            (["127.0.0.1"], "192.0.2.7"),
            (["192.0.2.6", "192.0.2.7"], "192.0.2.7"),
            (["192.0.2.8"], "192.0.2.8"),
        ):
            await eventually(lookups.qsize)
            lookups.get().put(response)
            await eventually(lambda: endpoint(names) and lookups.qsize())
            assert endpoint(names) == expected
            assert bool(names.unresolved) == (response in ([], ["127.0.0.1"]))
        assert len(changes) == 3
        assert endpoint(EndpointNames(tmp_path, lambda: None)) == "192.0.2.8"
        for _ in range(2):
            await eventually(lookups.qsize)
            lookups.get().put([])

    (tmp_path / "endpoint-names.json").write_text("[damaged")
    asyncio.run(scenario())


@in_namespace
def test_the_tunnel_follows_the_name(monkeypatch):
    add_wire("eth1", "203.0.113.1/24")
    addresses = ["203.0.113.20", "203.0.113.21"]
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda *_, **__: [(0, 0, 0, "", (one, 0)) for one in addresses]
    )
    monkeypatch.setattr(endpoint_names, "RESOLVE_EVERY_S", 0)
    monkeypatch.setattr(gateway_module, "RECONCILE_EVERY_S", 0.1)
    spec = spec_of("a", "B" * 42 + "A=")
    link = spec["links"][0]
    link["tunnel"]["endpoint_name"] = "hq.example.com"

    async def scenario():
        gateway, home = Gateway(Context()), {"1": "fiber", "2": "fiber"}
        try:
            await gateway.apply({**spec, "links": [link], "home": home, "map": home})
            while addresses:
                await eventually(
                    lambda: gateway.snapshot()["tunnels"][0]["endpoint"] == f"{addresses[0]}:40001"
                )
                addresses.pop(0)
        finally:
            await gateway.withdraw()
            await gateway.close()

    asyncio.run(scenario())


@pytest.mark.skipif(not shutil.which("dnsmasq"), reason="needs dnsmasq-base")
@in_namespace
def test_the_second_provider_resolves_the_name_while_the_first_drops_everything(tmp_path, monkeypatch):
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: threading.Event().wait(3) or [])
    for module in (endpoint_names, portal_names):
        monkeypatch.setattr(module, "RESOLVE_WITHIN_S", 0.3)
    monkeypatch.setattr(endpoint_names, "RESOLVE_EVERY_S", 0)
    spec = changed(spec_of("a", ""), ("links", 0, "tunnel", "endpoint_name"), "hq.example.com")
    asked = dict(enumerate(parse_gateway_spec(spec)))

    async def scenario():
        names = EndpointNames(tmp_path, lambda: None)
        await eventually(lambda: names.resolved(asked)[0].spec.links[0].tunnel.endpoint == "192.0.2.9")
        assert not names.unresolved
        await names.close()

    add_machines("router")
    add_wire("eth1", "192.168.1.2/24")
    wire(HERE, "eth2", "router", "down0")
    ip("address add 192.168.2.2/24 dev eth2")
    on("router", "ip address add 192.168.2.1/24 dev down0")
    for at in (1, 2):
        ip(f"route add default via 192.168.{at}.1 metric {at}")
    on(
        "router",
        "dnsmasq --conf-file=/dev/null --pid-file= --no-resolv --host-record=hq.example.com,192.0.2.9",
    )
    asyncio.run(scenario())

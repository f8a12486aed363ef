"""An agent with two uplinks and strict reverse path filters, and a minimal portal with TLS in another namespace."""

import asyncio
import contextlib
import json
import socket
import ssl
import subprocess
from pathlib import Path
from random import Random

import pytest
from websockets.asyncio.server import serve
from websockets.exceptions import ConnectionClosed

from nfvportal.agent.portal import Portal
from nfvportal.agent.roles import ROLES, ROLLING_BACK
from nfvportal.agent.runner import Agent, AgentOptions
from nfvportal.common import wire
from nfvportal.datapath.linux.commands import ProgramMissingError, find_program, run_command
from tests.bed import network
from tests.device.in_namespace import in_namespace, ip
from tests.support.web import eventually
from tests.unit.nfvportal.agent.echo import Echo

SERVER, URL, ROLE = "192.0.2.2", "wss://portal.test", "test.firewall"
PROVIDER = "provider"
FASTER = {
    "path_watch.CHECK_EVERY_S": 0.1, "path_watch.FAILBACK_EVERY_S": 0.1, "path_watch.ADDRESSES_SETTLE_S": 0.05,
    "portal.HEAD_START_S": 0.3, "portal.OPEN_TIMEOUT_S": 1.5, "portal_names.RESOLVE_WITHIN_S": 1.0,
    "runner.GUARD_EVERY_S": 0.1, "runner.RECONNECT_CAP_S": 0.2, "rollback.CUT_OFF_S": 2.5, "rollback.SETTLE_S": 0.2,
    "rollback.OUTAGE_WAIT_S": 3.0, "connection.SILENT_BEATS": 10_000,
}  # fmt: skip


def drop(match):
    """Drop the incoming packets that match; none without a match."""
    rule = f"{match} drop;" if match else ""
    text = f"flush ruleset\ntable ip cut {{\nchain c {{ type filter hook input priority 0; {rule} }}\n}}\n"
    run_command(["nft", "-f", "-"], text)


class Firewall(Echo):
    """A role that can cut the device off, and fails halfway when it does."""

    async def apply(self, spec):
        drop(spec["drop"])
        if spec["drop"]:
            raise OSError("halfway")


class Bed:
    """The provider side, and the frames that the portal has received."""

    def __init__(self, folder):
        self.folder, self.frames, self.desired = folder, [], None
        network.add_machines(PROVIDER)
        for n in (1, 2):
            network.wire(network.HERE, f"wan{n}", PROVIDER, f"isp{n}")
            ip(f"address add 192.168.{n}.2/24 dev wan{n}")
            network.ip(PROVIDER, f"address add 192.168.{n}.1/24 dev isp{n}")
            Path(f"/proc/sys/net/ipv4/conf/wan{n}/rp_filter").write_text("1")
        ip("route add default via 192.168.1.1")
        ip("route add default via 192.168.2.1 table 102")
        with network.at(PROVIDER):
            ip(f"address add {SERVER} dev lo")
            Path("/proc/sys/net/ipv4/conf/all/arp_ignore").write_text("1")  # the router is really needed
            self.listener = socket.create_server((SERVER, 443))

    def cut(self, match):
        with network.at(PROVIDER):
            drop(match)

    def serve(self):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.folder / "cert", self.folder / "key")

        def files(peer, request):
            return peer.respond(200, peer.remote_address[0]) if request.path == "/file" else None

        return serve(self._talk, sock=self.listener, ssl=context, process_request=files, close_timeout=0.1)

    async def _talk(self, peer):
        with contextlib.suppress(ConnectionClosed):
            async for text in peer:
                self.frames.append(frame := wire.decode(text, wire.FROM_AGENT))
                if frame["type"] == "hello":
                    self.peer = peer
                    await peer.send(wire.encode({"type": "welcome", "heartbeat_s": 0.1}))
                    if self.desired:
                        await peer.send(self.desired)

    async def want(self, revision, spec, role=ROLE):
        self.desired = wire.encode({"type": "desired", "role": role, "revision": revision, "spec": spec})
        await self.peer.send(self.desired)

    def last(self, kind):
        return next((frame for frame in reversed(self.frames) if frame["type"] == kind), {})

    def addresses(self):
        """Return those of the last interface report. The kernel's capabilities arrive as samples too, at any time."""
        reports = [frame for frame in self.frames if frame.get("role") == wire.INTERFACES]
        return reports[-1]["columns"]["addresses"] if reports else []

    async def uses(self, number, *, is_fallback):
        facts = {"interface": f"wan{number}", "address": f"192.168.{number}.2", "is_fallback": is_fallback}
        await eventually(lambda: self.last("hello").get("capabilities", {}).get("uplink") == facts)
        assert self.peer.remote_address[0] == facts["address"]

    @contextlib.asynccontextmanager
    async def agent(self, role=ROLE):
        self.frames.clear()
        agent = Agent(AgentOptions("gw", self.folder / "token", Portal(URL), self.folder, (role,)), Random(1))
        running = asyncio.create_task(agent.run())
        yield
        agent.stop()
        await running


@pytest.fixture(autouse=True)
def names(monkeypatch, tmp_path):
    """Return what the system's resolver knows."""
    for name, value in FASTER.items():
        monkeypatch.setattr(f"nfvportal.agent.{name}", value)
    monkeypatch.setattr("nfvportal.agent.portal_names.RESOLVER_FILES", ())
    monkeypatch.setattr("nfvportal.agent.runner.ROLLING_BACK", {ROLE, *ROLLING_BACK})
    monkeypatch.setitem(ROLES, ROLE, f"{__name__}:Firewall")
    request = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=test -addext subjectAltName=DNS:portal.test"
    run_command([*request.split(), "-keyout", f"{tmp_path}/key", "-out", f"{tmp_path}/cert"])
    monkeypatch.setenv("SSL_CERT_FILE", f"{tmp_path}/cert")
    (tmp_path / "token").write_text("token")
    known, real = {"portal.test": SERVER}, socket.getaddrinfo

    def resolve(host, port, *_, **__):
        return real(known.get(host, host), port, flags=socket.AI_NUMERICHOST)

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    return known


@in_namespace
def test_failover_restart_without_dns_and_failback(tmp_path, names):
    async def scenario(bed):
        async with bed.serve():
            async with bed.agent():
                await bed.uses(1, is_fallback=False)
                bed.cut("iifname isp1")
                await bed.uses(2, is_fallback=True)
            assert "proto 219" not in ip("-details rule") + ip("route show table all")
            names.clear()
            async with bed.agent():
                await bed.uses(2, is_fallback=True)
                ip("rule delete from 192.168.2.2")
                await eventually(lambda: "from 192.168.2.2" in ip("rule"))
                bed.cut("")
                await bed.uses(1, is_fallback=False)
                await eventually(lambda: bed.frames[-1]["type"] == "ping")
                ip("address flush dev wan2")
                ip("address add 192.168.2.9/24 dev wan2")
                await eventually(lambda: ["192.168.2.9/24"] in bed.addresses())

    asyncio.run(scenario(Bed(tmp_path)))


@in_namespace
def test_dns_and_downloads_over_the_second_uplink(tmp_path, names):
    async def scenario():
        async with bed.serve():
            portal = Portal(URL)
            await eventually(portal.names.from_uplinks)
            bed.cut("iifname isp1")
            opened = await portal.connect("token")
            assert await portal.download(opened.path, "/file", 100) == b"192.168.2.2"
            wrong = Portal("wss://other.test")
            with pytest.raises(ssl.SSLCertVerificationError):
                await wrong.connect_by("token", [opened.path])
            with pytest.raises(ssl.SSLCertVerificationError):
                await wrong.download(opened.path, "/file", 100)

    try:
        command = [find_program("dnsmasq"), "-d", "-C", "/dev/null", "--no-resolv", "--no-hosts"]
    except ProgramMissingError as error:
        pytest.skip(str(error))
    bed = Bed(tmp_path)
    names.clear()
    with network.at(PROVIDER):
        dns = subprocess.Popen(
            [*command, f"--host-record=real.test,{SERVER}", "--cname=portal.test,real.test"]
        )
    try:
        asyncio.run(scenario())
    finally:
        dns.kill()
        dns.wait()


@in_namespace
def test_a_change_that_cuts_the_device_off_is_rolled_back_across_a_restart(tmp_path):
    def is_cut():
        return SERVER in run_command(["nft", "list", "ruleset"])

    async def scenario(bed):
        async with bed.serve():
            async with bed.agent():
                await bed.uses(1, is_fallback=False)
                await bed.want(1, {"drop": ""})
                await eventually(lambda: bed.last("applied"))
                await eventually(lambda: json.loads((tmp_path / "rollback.json").read_text()) == {})
                await bed.want(2, {"drop": f"ip saddr {SERVER}"})
                await eventually(is_cut)
            async with bed.agent():
                error = f"{wire.ROLLED_BACK} Revision 1 is in effect."
                await eventually(lambda: bed.last("applied").get("error") == error)
                assert (bed.last("applied")["revision"], is_cut()) == (2, False)
                await bed.peer.send(wire.encode({"type": "retry"}))
                await eventually(is_cut)
                drop("")

    asyncio.run(scenario(Bed(tmp_path)))


@in_namespace
def test_a_gateway_undoes_a_firewall_that_closes_its_management_tunnel(tmp_path):
    """The portal is behind the operator's VXLAN, whose packets are unsolicited in both directions."""
    role = "wan.gateway"

    def tunnel(near, far):
        ip(f"link add vx0 up type vxlan id 1 dstport 4789 local 192.168.1.{near} remote 192.168.1.{far}")
        ip(f"address add 172.16.0.{near}/24 dev vx0")

    def firewall(**settings):
        return {"pairs": [], "firewall": {"former_uplinks": ["wan1"], **settings}}

    async def confirmed(revision):
        await eventually(lambda: bed.last("applied").get("revision") == revision)
        await eventually(lambda: json.loads((tmp_path / "rollback.json").read_text()) == {})
        assert bed.last("applied")["ok"]

    async def scenario():
        async with bed.serve(), bed.agent(role):
            await eventually(lambda: bed.last("hello"))
            await bed.want(1, firewall(), role)
            await confirmed(1)
            await bed.want(2, firewall(closes_ports=True), role)
            error = f"{wire.ROLLED_BACK} Revision 1 is in effect."
            await eventually(lambda: bed.last("applied").get("error") == error)
            await bed.want(3, firewall(closes_ports=True, inbound=["udp:4789"]), role)
            await confirmed(3)

    bed = Bed(tmp_path)
    tunnel(2, 1)
    with network.at(PROVIDER):
        tunnel(1, 2)
    ip(f"route add {SERVER} via 172.16.0.1")
    bed.cut(f"iifname != vx0 ip daddr {SERVER}")
    asyncio.run(scenario())

"""Each troubleshooting check against a real fault, on two gateways with tunnels through NAT."""

import asyncio
import itertools
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from apps.wan.diagnostics.agent.checks import host_checks
from apps.wan.diagnostics.agent.checks import part as diagnostics
from apps.wan.diagnostics.agent.checks.link_checks import ObservedLink, check_mtu, check_uplink
from apps.wan.formats.gateway_spec import parse_pair_spec
from apps.wan.gateway.agent.role import Gateway
from apps.wan.pairs.agent.tunnels import endpoint_names
from nfvportal.agent import portal_names
from tests.bed.network import HERE, add_machines, at, on, wire
from tests.bed.offline_wan import needs_root_and_wireguard, offline_wan
from tests.bed.wan_specs import HUB, PORTS, ROLE, spec_of
from tests.device.in_namespace import add_wire, in_namespace, ip
from tests.device.wan.agent.host_firewall import BRANCH, nft, shell
from tests.support.waiting import wait_until
from tests.unit.wan.agent.specs import Context

pytestmark = needs_root_and_wireguard
IDS = itertools.count(1)


class Operator:
    """Uses a gateway as the portal does, from another thread."""

    def __init__(self, gateway: Gateway, spec: dict[str, Any]) -> None:
        self.gateway, self.spec, self._loop = gateway, spec, asyncio.get_running_loop()

    def run(self, **settings: object) -> str:
        spec = {**self.spec, "diagnoses": [{"id": next(IDS), "pair": 0, **settings}]}
        asyncio.run_coroutine_threadsafe(self.gateway.apply(spec), self._loop).result()
        wait_until(lambda: self._state()["diagnoses"], "the checks have finished")
        (run,) = self._state()["diagnoses"]
        return lines(run["results"])

    def expect(self, text: str, **settings: object) -> None:
        wait_until(lambda: text in self.run(**settings), text)

    def findings(self) -> str:
        return lines(self._state()["health"]["findings"] or [])

    def _state(self) -> Any:
        return self.gateway.snapshot()


def lines(results: list[dict[str, Any]]) -> str:
    return "\n".join("{check} {status} {links}: {message} {fix}".format_map(each) for each in results)


def operate(context: Context, spec: dict[str, Any], scenario: Callable[[Operator], object]) -> None:
    """Run a gateway in this process, where its timers and files can be replaced."""

    async def live() -> None:
        gateway = Gateway(context)
        try:
            await gateway.apply(spec)
            await asyncio.to_thread(scenario, Operator(gateway, spec))
        finally:
            await gateway.withdraw()
            await gateway.close()

    asyncio.run(live())


@pytest.fixture(autouse=True)
def settings_for_tests(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(diagnostics, "WATCH_EVERY_S", 0.2)
    monkeypatch.setattr(host_checks, "TIMEOUT_S", 0.2)
    monkeypatch.setattr(host_checks, "RESOLV_CONF", tmp_path / "resolv.conf")


@in_namespace
def test_faults_at_a_headquarters_are_named_with_their_fixes() -> None:
    port = PORTS["lte"]

    def scenario(hub: Operator) -> None:
        blocked = f"tunnel failed ['lte']: Firewall chain in (table ip guard) drops UDP port {port} on eth0"
        wait_until(lambda: blocked in hub.findings(), "the closed port is reported unasked")
        hub.expect(
            "nat warning ['lte']: The branch connects to 203.0.113.99", outside={"lte": "203.0.113.99"}
        )
        shell(hub.findings().split("`")[1])
        wait_until(lambda: "lte" not in hub.findings(), "the finding ends with its cause")
        hub.expect("tunnel ok ['fiber")
        hub.expect(
            "eth0 is behind NAT with the public address 203.0.113.99", outside={"fiber": "203.0.113.99"}
        )
        lan = {"lan_prefixes": ["10.2.0.0/24"]}
        hub.expect("ping ok []: 10.1.1.1 replied to 3 of 3 pings from 10.2.0.1", host="10.1.1.1", **lan)
        hub.expect("ping failed []: 10.1.2.7 replied to 0 of 3", host="10.1.2.7", **lan)
        hub.expect("ping failed []: The gateway has no route to 198.51.100.1", host="198.51.100.1")
        hub.expect("no limit below the MTU of 1420 bytes")
        pair = parse_pair_spec(hub.spec)
        underestimated = ObservedLink(pair, pair.links[0], "up", None, mtu_bytes=1320)
        wait_until(lambda: next(check_mtu(underestimated)).status == "ok", "a ping overrules the probes")
        with at("net"):
            shell(nft("meta length > 1400 drop", "accept"))
        hub.expect("The path carries packets of 1320 bytes, but not 1420.")
        assert "firewall ok" in hub.run(), "our own tables are no finding"
        shell(nft(""))
        wait_until(
            lambda: "firewall failed ['fiber', 'lte']" in hub.findings(), "the drop is reported unasked"
        )
        shell("nft 'add chain ip guard out { type nat hook postrouting priority 100; masquerade; }'")
        hub.expect("nat failed ['fiber', 'lte']: Firewall chain out (table ip guard) applies NAT")
        wait_until(
            lambda: hub.gateway.snapshot()["pairs"][0]["links"][1]["state"] in ("up", "pausing"),
            "the advised rule opened the port",
        )

    with offline_wan(has_nat=True) as wan, at("b-gw"):
        ip(f"address delete {HUB}/24 dev lo")
        add_wire("lan0", f"{HUB}/24")
        shell("ip route delete default")
        shell(
            f"nft 'table ip guard {{ chain in {{ type filter hook input priority 0; udp dport {port} drop; }}; }}'"
        )
        wan.branch.want(ROLE, spec_of("a", wan.keys["b"]))
        wan.branch.start("--roles", ROLE)
        context = Context()
        context.state_dir = wan.headquarters.folder / ROLE
        operate(context, spec_of("b", wan.keys["a"]), scenario)


@in_namespace
def test_a_branch_names_a_private_headquarters_address_and_a_missing_route(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def scenario(branch: Operator) -> None:
        report, port = branch.run(), PORTS["fiber"]
        assert (
            "nat failed ['fiber']: The branch connects to the headquarters at 172.31.0.2, a private" in report
        )
        assert "tunnel failed ['fiber']: No WireGuard handshake." in report
        assert f"UDP port {port} of 172.31.0.2 is reachable from this site" in report
        assert "3784" not in report
        wait_until(lambda: "['lte']: eth2 has no route to 172.31.0.2" in branch.findings(), "it is reported")
        host_checks.RESOLV_CONF.write_text("nameserver 192.168.1.1")
        branch.expect("dns failed []: Name server 192.168.1.1 does not respond.")
        branch.spec["links"][0]["tunnel"]["endpoint_name"] = "hq.example.com"
        branch.expect("dns failed ['fiber']: hq.example.com cannot be resolved over any uplink")
        wait_until(lambda: "hq.example.com cannot" in branch.findings(), "the lookup is reported")
        branch.spec["internet"] = {"mode": "local", "targets": ["192.168.1.1"]}
        branch.run()
        wait_until(lambda: "'up'" in str(branch.gateway.snapshot()["providers"]), "the provider replies")
        on("router", "sysctl -q net.ipv4.icmp_echo_ignore_all=1")
        branch.expect("uplink failed ['fiber']: eth1 is up, but its provider does not reach the Internet.")
        branch.expect("dns skipped []: Name server 192.168.1.1 cannot be checked while the provider of eth1")

    monkeypatch.setattr(endpoint_names, "_from_system", lambda _: [])
    monkeypatch.setattr(portal_names, "RESOLVER_FILES", ())
    add_machines("router")
    wire(HERE, "eth1", "router", "down0")
    on("router", "ip address add 192.168.1.1/24 dev down0")
    shell("ip address add 192.168.1.2/24 dev eth1; ip route add default via 192.168.1.1")
    add_wire("eth2", "192.168.2.2/24")
    spec = spec_of("a", "b" * 42 + "A=")
    for link in spec["links"]:
        link["tunnel"]["endpoint"] = "172.31.0.2"
    operate(Context(), spec, scenario)


@in_namespace
def test_an_uplink_is_diagnosed_step_by_step() -> None:
    for message, remedy in (
        ("Interface wan1 does not exist.", "link add wan1 type veth peer name modem"),
        ("wan1 is disabled.", "link set wan1 up"),
        ("wan1 has no carrier.", "link set modem up"),
        ("wan1 has no IPv4 address.", "address add 192.168.1.2/24 dev wan1"),
        ("wan1 has no route to 203.0.113.2.", "route add default via 192.168.1.1"),
        (
            "Router 192.168.1.1 on wan1 does not respond to ARP.",
            "neighbour replace 192.168.1.1 dev wan1 lladdr 2:0:0:0:0:1",
        ),
        ("Router 192.168.1.1 on wan1 does not reply to ping.", "link delete wan1"),
    ):
        assert check_uplink("wan1", "203.0.113.2", "", pings_router=True).message == message
        ip(remedy)


@in_namespace
def test_ping_works_over_ipv6() -> None:
    ip("address add 2001:db8::1/128 dev lo nodad")
    wait_until(
        lambda: [each.status for each in host_checks.check_ping(BRANCH, "2001:db8::1", ())] == ["ok"], "ok"
    )


@pytest.mark.skipif(not shutil.which("dnsmasq"), reason="needs dnsmasq-base")
@pytest.mark.parametrize(
    ("options", "outcome"),
    [(["--dns-rr=.,2,016100"], "responds."), ([], "returns REFUSED for the DNS root.")],
)
@in_namespace
def test_each_name_server_is_queried(options: list[str], outcome: str) -> None:
    def messages() -> list[str]:
        return [result.message for result in host_checks.check_dns(BRANCH, ())]

    assert messages() == ["The gateway has no name server."]
    host_checks.RESOLV_CONF.write_text(
        "# nameserver 127.0.0.3\nnameserver\t127.0.0.1\r\nnameserver 127.0.0.2"
    )
    command = (
        "dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --bind-interfaces --listen-address=127.0.0.1"
    )
    with subprocess.Popen([*command.split(), *options]) as server:
        try:
            wait_until(lambda: "does not respond" not in messages()[0], "dnsmasq has started")
            expected = [f"Name server 127.0.0.1 {outcome}", "Name server 127.0.0.2 does not respond."]
            wait_until(lambda: messages() == expected, outcome)
        finally:
            server.terminate()

"""Two gateways over an Internet with NAT: each link has its tunnel, and a branch that moves is followed."""

import asyncio
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from apps.wan.gateway.agent.role import Gateway
from apps.wan.shared.agent import wireguard
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux import daemons, detached
from nfvportal.datapath.linux.commands import CommandTimeoutError
from tests.bed.network import HERE, ip, on
from tests.bed.offline_wan import HOST, SHORT_TIMERS, link_states, needs_root_and_wireguard, offline_wan
from tests.bed.traffic import receive, transfer
from tests.bed.wan_specs import HEADQUARTERS, HUB, PORTS, ROLE, spec_of
from tests.device.in_namespace import add_wire, in_namespace
from tests.support.waiting import wait_until
from tests.unit.wan.agent.specs import Context

pytestmark = needs_root_and_wireguard


def assert_linked(wan):
    """Both links come up, and TCP in full packets gets from the branch to the headquarters."""
    wait_until(lambda: link_states(wan.headquarters) == {"fiber": "up", "lte": "up"}, "both links are up")
    with transfer("host", "b-gw", HUB, is_upload=True) as (receiver, source):
        assert source == HOST
        receive(receiver, 200_000)


def test_each_link_has_its_tunnel_through_nat_and_a_branch_that_moves_is_followed():
    def reported():
        tunnels = wan.headquarters.state(ROLE).get("tunnels", ())
        return [each["endpoint"].partition(":")[0] for each in tunnels if each["is_up"]]

    with offline_wan(has_nat=True, timers=SHORT_TIMERS) as wan:
        ip("a-gw", "route flush table 102", "route add default via 192.168.2.1 metric 2")
        wan.configure(None)
        assert_linked(wan)
        wait_until(lambda: reported() == ["203.0.113.1", "203.0.113.2"], "each tunnel keeps to its link")

        ip("net", "address add 192.168.3.1/24 dev lte")
        ip("a-gw", "address flush dev eth2", "address add 192.168.3.2/24 dev eth2")
        ip("a-gw", "route add default via 192.168.3.1 metric 2")
        wait_until(lambda: reported() == ["203.0.113.1", "203.0.113.3"], "the branch is seen elsewhere")
        assert_linked(wan)
        assert all("mtu 1420 " in ip("b-gw", f"link show wg{port}b") for port in PORTS.values())

        wan.headquarters.withdraw(ROLE)
        assert "wg4" not in ip("b-gw", "link show")


@in_namespace
def test_a_call_from_another_address_is_no_repair_and_does_not_hide_the_configured_one(tmp_path):
    async def live():
        context = Context()
        gateway, peer_key = Gateway(context), wireguard.public_key(tmp_path / "peer.key")
        await gateway.apply(spec_of("a", peer_key))
        on(HERE, f"wg set wg40001a peer {peer_key} endpoint 203.0.113.99:1")
        await gateway.apply(spec_of("a", peer_key))
        assert gateway.snapshot()["tunnels"][0]["endpoint"] == f"{HEADQUARTERS}:40001"
        assert wireguard.read_all()["wg40001a"].peers[0].endpoint == f"{HEADQUARTERS}:40001"
        assert "wan.state_repaired" not in dict(context.events)
        await gateway.withdraw()
        await gateway.close()

    for at in (0, 1, 2):
        add_wire(f"eth{at}", f"192.168.{at}.2/24")
        ip(HERE, f"route add default via 192.168.{at}.1 metric {at}")
    asyncio.run(live())


@in_namespace
def test_a_gateway_that_cannot_make_tunnels_says_what_it_lacks() -> None:
    async def asked() -> None:
        with TemporaryDirectory() as folder, pytest.MonkeyPatch.context() as patch:
            patch.setenv("PATH", folder)  # no programs there
            gateway = Gateway(Context())
            with pytest.raises(InvalidInputError, match="install wireguard-tools"):
                await gateway.apply(spec_of("a", ""))
            assert "install wireguard-tools" in str(gateway.snapshot()["pairs"][0]["problem"])
            await gateway.close()

    asyncio.run(asked())


@pytest.mark.parametrize("can_scope", [True, False])
def test_what_carries_a_tunnel_is_no_part_of_the_agent_s_service(
    can_scope: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for program in ("systemd-run", "wireguard-go"):
        path = tmp_path / program
        path.write_text(f'#!/bin/sh\necho {program} "$@" >> {tmp_path}/said\n')
        path.chmod(0o755)
    if not can_scope:  # as within a namespace of processes
        (tmp_path / "systemd-run").write_text("#!/bin/sh\nexit 1\n")
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(detached, "SYSTEMD", tmp_path)
    (tmp_path / "cgroup").write_text("0::/system.slice/nfvportal-agent.service\n")
    monkeypatch.setattr(detached, "OWN_CGROUP", tmp_path / "cgroup")
    daemons.start_outside("wg40001a", "wireguard-go", "wg40001a")
    said = (tmp_path / "said").read_text()
    assert said.startswith("systemd-run --quiet --scope") == can_scope
    assert said.endswith("wireguard-go wg40001a\n")


def test_a_slow_kernel_is_not_taken_for_one_without_wireguard(monkeypatch: pytest.MonkeyPatch) -> None:
    def time_out(*argv: str) -> str:
        raise CommandTimeoutError(" ".join(argv), "timed out after 10 s")

    monkeypatch.setattr(wireguard, "run_program", time_out)
    monkeypatch.setattr(wireguard, "start_outside", lambda *_, **__: pytest.fail("wireguard-go was started"))
    with pytest.raises(CommandTimeoutError):
        wireguard.create("wg40000a")

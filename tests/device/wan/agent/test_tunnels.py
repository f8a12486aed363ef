"""Two gateways over an Internet with NAT: each link has its tunnel, and a branch that moves is followed."""

import asyncio
import os
import socket
import threading
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from apps.wan.agent.gateway import Gateway
from apps.wan.agent.shared import wireguard
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux import daemons, detached
from nfvportal.datapath.linux.commands import CommandTimeoutError
from tests.device.in_namespace import add_wire, in_namespace, ip, ip_json
from tests.device.wan.agent.tunnel_bed import (
    HEADQUARTERS,
    PORTS,
    Kept,
    elsewhere,
    inside,
    joined,
    needs_wireguard,
    spec_of,
    states,
    tunnels,
    wire,
)
from tests.support.waiting import wait_until

pytestmark = needs_wireguard
PORT, SIZE = 5998, 200_000


def move(branch: int, router: int) -> None:
    """Give the branch's second way another network, as a provider does after a while."""
    inside(router, "ip address add 192.168.3.1/24 dev b2")
    inside(branch, "ip address flush dev eth2", "ip address add 192.168.3.2/24 dev eth2")
    inside(branch, "ip route add default via 192.168.3.1 dev eth2 metric 2")


def live_branch(folder: Path, wait: Callable[[], object]) -> None:
    async def live() -> None:
        gateway = await joined("a", folder)
        threading.Thread(target=serve, daemon=True).start()
        await asyncio.to_thread(wait)
        await gateway.withdraw()
        await gateway.close()

    asyncio.run(live())


def serve() -> None:
    """Send so much from behind the branch to whoever connects."""
    with socket.create_server(("10.1.1.1", PORT)) as server:
        while True:
            with server.accept()[0] as client:
                client.sendall(bytes(SIZE))


def is_answered() -> bool:
    """Whether TCP from behind the headquarters gets all that the branch sends, in full packets."""
    try:
        with socket.create_connection(("10.1.1.1", PORT), 2, source_address=("10.2.0.1", 0)) as client:
            return sum(len(data) for data in iter(lambda: client.recv(65_536), b"")) == SIZE
    except OSError:
        return False


def places(gateway: Gateway) -> dict[str, str]:
    """Return link -> address at which the headquarters sees the branch, of tunnels that are up."""
    return {each["link"]: each["endpoint"].partition(":")[0] for each in tunnels(gateway) if each["is_up"]}


@in_namespace
def test_each_link_has_its_tunnel_through_nat_and_a_branch_that_moves_is_followed(tmp_path: Path) -> None:
    async def live(branch: int, router: int) -> None:
        gateway = await joined("b", tmp_path)
        both_up = {"fiber": "up", "lte": "up"}
        await asyncio.to_thread(wait_until, lambda: states(gateway) == both_up, "both links are up")
        await asyncio.to_thread(wait_until, is_answered, "the sites reach each other")
        first = {"fiber": "203.0.113.1", "lte": "203.0.113.2"}
        await asyncio.to_thread(wait_until, lambda: places(gateway) == first, "each tunnel keeps to its link")
        move(branch, router)
        moved = {**first, "lte": "203.0.113.3"}
        await asyncio.to_thread(wait_until, lambda: places(gateway) == moved, "the branch is seen elsewhere")
        await asyncio.to_thread(wait_until, lambda: states(gateway) == both_up, "both links are up again")
        assert is_answered()
        assert {ip_json(f"link show dev wg{port}b")[0]["mtu"] for port in PORTS.values()} == {1420}
        await gateway.withdraw()
        assert not [link["ifname"] for link in ip_json("link show") if link["ifname"].startswith("wg")]
        await gateway.close()

    def hold(wait: Callable[[], object]) -> None:
        wait()

    with (
        elsewhere(hold) as (router, start_router),
        elsewhere(lambda wait: live_branch(tmp_path, wait)) as (branch, go),
    ):
        wire(branch, router)
        start_router()
        go()
        asyncio.run(live(branch, router))


@in_namespace
def test_a_call_from_another_address_is_no_repair_and_does_not_hide_the_configured_one(tmp_path):
    async def live():
        context = Kept(tmp_path / "a")
        gateway, peer_key = Gateway(context), wireguard.public_key(tmp_path / "peer.key")
        await gateway.apply(spec_of("a", peer_key))
        inside(os.getpid(), f"wg set wg40001a peer {peer_key} endpoint 203.0.113.99:1")
        await gateway.apply(spec_of("a", peer_key))
        assert tunnels(gateway)[0]["endpoint"] == f"{HEADQUARTERS}:40001"
        assert wireguard.read_all()["wg40001a"].peers[0].endpoint == f"{HEADQUARTERS}:40001"
        assert "wan.state_repaired" not in dict(context.events)
        await gateway.withdraw()
        await gateway.close()

    for at in (0, 1, 2):
        add_wire(f"eth{at}", f"192.168.{at}.2/24")
        ip(f"route add default via 192.168.{at}.1 metric {at}")
    asyncio.run(live())


@in_namespace
def test_a_gateway_that_cannot_make_tunnels_says_what_it_lacks() -> None:
    async def asked() -> None:
        with TemporaryDirectory() as folder, pytest.MonkeyPatch.context() as patch:
            patch.setenv("PATH", folder)  # no programs there
            gateway = Gateway(Kept(Path(folder, "gateway")))
            with pytest.raises(InvalidInputError, match="install wireguard-tools"):
                await gateway.apply(spec_of("a", ""))
            assert "install wireguard-tools" in str(gateway.snapshot()["problem"])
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

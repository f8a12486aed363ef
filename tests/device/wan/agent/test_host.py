"""The host's addresses, rules and Multipath TCP endpoints in a real kernel."""

import asyncio
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from apps.wan.bonding.agent.host import Host
from apps.wan.bonding.engine.multipath_switches import HOST_SWITCHES, SENDER_BYTES
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.syscalls import write_sysctls
from tests.device.in_namespace import add_wire, in_namespace, ip, ip_json
from tests.device.wan.agent.mptcp_connection import connected
from tests.support.waiting import eventually
from tests.unit.wan.agent.specs import HOST, Context, changed

pytestmark = pytest.mark.skipif(
    not Path("/proc/sys/net/mptcp").is_dir(), reason="this kernel has no Multipath TCP"
)
SWITCH = Path("/proc/sys/net/mptcp/blackhole_timeout")
ONE = changed(HOST, ("addresses",), HOST["addresses"][:1])


def addresses() -> list[str]:
    return [info["local"] for info in ip_json("-4 address show dev lan0")[0]["addr_info"]]


def rules() -> list[tuple[str, str]]:
    shown = [rule for rule in ip_json("rule show") if 20_000 < rule["priority"] < 30_000]
    return [(rule["src"], rule["table"]) for rule in shown]


def endpoints() -> list[str]:
    return sorted(endpoint["address"] for endpoint in ip_json("mptcp endpoint show"))


def with_host(body: Callable[[Host], Any]) -> None:
    """Run ``body`` with a host that has the spec applied."""

    async def live() -> None:
        host = Host(Context())
        await host.apply(HOST)
        await body(host)
        await host.close()

    add_wire("lan0", "10.1.1.10/24")
    asyncio.run(live())


@in_namespace
def test_one_address_rule_route_and_endpoint_per_virtual_subnet() -> None:
    async def body(host: Host) -> None:
        assert addresses() == ["10.1.1.10", "10.1.2.10"]
        assert rules() == [("10.1.1.10", "20001"), ("10.1.2.10", "20002")]
        for index, gateway in ((1, "10.1.1.1"), (2, "10.1.2.1")):
            routed = ip_json(f"route get 10.2.0.10 from 10.1.{index}.10")[0]
            assert (routed["gateway"], routed["dev"]) == (gateway, "lan0")
        assert endpoints() == ["10.1.1.10", "10.1.2.10"]
        assert ip("mptcp limits show").split() == ["add_addr_accepted", "8", "subflows", "8"]
        assert host.snapshot() == {"addresses": ["10.1.1.10/24", "10.1.2.10/24"], "is_ok": True}

    with_host(body)


def setting(path: Path) -> str:
    return path.read_text().strip()


@pytest.mark.skipif(not SWITCH.exists(), reason="kernels before 6.12 have no such switch")
@in_namespace
def test_a_black_hole_does_not_switch_multipath_off() -> None:
    seen: list[str] = []

    async def body(_: Host) -> None:
        seen.append(setting(SWITCH))

    with_host(body)
    assert seen == ["0"]


@in_namespace
def test_a_second_time_changes_nothing() -> None:
    async def body(host: Host) -> None:
        before = (
            ip("address show"),
            ip("rule show"),
            ip("-4 route show table all"),
            ip("mptcp endpoint show"),
        )
        await host.apply(HOST)
        assert before == (
            ip("address show"),
            ip("rule show"),
            ip("-4 route show table all"),
            ip("mptcp endpoint show"),
        )

    with_host(body)


@pytest.mark.parametrize(
    "deletion",
    [
        "address del 10.1.2.10/24 dev lan0",
        "rule del priority 20002",
        "route flush table 20002",
        "mptcp endpoint flush",
        "mptcp limits set subflows 0 add_addr_accepted 0",
    ],
)
@in_namespace
def test_what_others_delete_is_set_again(deletion: str) -> None:
    async def body(host: Host) -> None:
        ip(deletion)
        await host.apply(HOST)
        assert addresses() == ["10.1.1.10", "10.1.2.10"]
        assert rules() == [("10.1.1.10", "20001"), ("10.1.2.10", "20002")]
        assert ip_json("route get 10.2.0.10 from 10.1.2.10")[0]["gateway"] == "10.1.2.1"
        assert endpoints() == ["10.1.1.10", "10.1.2.10"]
        assert ip("mptcp limits show").split()[-1] == "8"

    with_host(body)


@in_namespace
def test_a_smaller_spec_removes_what_we_set_and_nothing_else() -> None:
    async def body(host: Host) -> None:
        ip("address add 10.1.7.10/24 dev lan0")
        ip("rule add from 10.1.7.10 lookup 777 priority 25000 protocol static")
        ip("mptcp endpoint add 10.1.7.10 dev lan0 subflow")
        await host.apply(ONE)
        assert addresses() == ["10.1.1.10", "10.1.7.10"]
        assert rules() == [("10.1.1.10", "20001"), ("10.1.7.10", "777")]
        assert ip_json("route show table 20002") == []
        assert endpoints() == ["10.1.1.10", "10.1.7.10"]
        await host.apply(HOST)
        await host.apply(changed(HOST, ("addresses",), HOST["addresses"][1:]))
        assert addresses() == ["10.1.1.10", "10.1.7.10", "10.1.2.10"], "the first was there before us"

    with_host(body)


def whole_kernel() -> list[str]:
    shown = [ip(f"{what} show") for what in ("address", "rule", "route", "mptcp endpoint", "mptcp limits")]
    paths = [Path("/proc/sys", *name.split(".")) for name in HOST_SWITCHES]
    return [*shown, *(path.read_text() for path in paths if path.exists())]


@pytest.mark.parametrize("is_restarted", [False, True])
@in_namespace
def test_withdrawal_leaves_the_kernel_as_it_was_before_us(is_restarted: bool) -> None:
    async def live() -> None:
        before = whole_kernel()
        host = Host(Context())
        await host.apply(HOST)
        assert whole_kernel() != before
        if is_restarted:
            await host.close()
            host = Host(Context())
        await host.withdraw()
        assert whole_kernel() == before
        await host.apply(HOST)
        assert endpoints() == ["10.1.1.10", "10.1.2.10"], "the portal may change its mind"
        await host.withdraw()
        await host.close()
        assert whole_kernel() == before

    add_wire("lan0", "10.1.1.10/24")
    asyncio.run(live())


@in_namespace
def test_a_host_without_virtual_subnets_gets_the_limits_alone() -> None:
    """At a headquarters: its one address accepts all subflows of the branches."""

    async def body(host: Host) -> None:
        await host.apply({"addresses": [], "subflow_limit": 8, "add_addr_accepted": 8})
        assert (addresses(), rules(), endpoints()) == (["10.1.1.10"], [], [])
        assert ip("mptcp limits show").split() == ["add_addr_accepted", "8", "subflows", "8"]

    with_host(body)


@in_namespace
def test_subflows_can_use_an_ipv6_address_at_once() -> None:
    async def body(host: Host) -> None:
        wanted = [{"index": 1, "address": "fd00:1::a/64", "gateway": "fd00:1::1"}]
        await host.apply(changed(HOST, ("addresses",), wanted))
        with socket.socket(socket.AF_INET6) as subflow:
            subflow.bind(("fd00:1::a", 0))
        assert "fd00:1::a" in ip("mptcp endpoint show")

    with_host(body)


@in_namespace
def test_an_interface_that_is_not_there_is_refused() -> None:
    async def body(host: Host) -> None:
        with pytest.raises(InvalidInputError) as caught:
            await host.apply(changed(HOST, ("interface",), "nowhere"))
        assert caught.value.field == "interface"

    with_host(body)


CONNECTED = """
import socket, sys, time
listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM, 262)
listener.bind(("10.1.1.10", 5001)); listener.listen()
one = socket.socket(socket.AF_INET, socket.SOCK_STREAM, 262); one.connect(("10.1.1.10", 5001))
other, _ = listener.accept()
print("connected", flush=True); sys.stdin.readline()
while True: one.send(b"x"); other.recv(1); time.sleep(0.05)
"""


@in_namespace
def test_a_connection_older_than_the_endpoints_gets_its_subflows() -> None:
    """It had sent nothing when they came: the kernel passes it over, and would for ever."""
    ip("mptcp limits set subflows 8 add_addr_accepted 8")
    ip("link add lan0 type veth peer name far")
    for command in ("address add 10.1.1.10/24 dev lan0", "link set lan0 up", "link set far up"):
        ip(command)
    talk = subprocess.Popen([sys.executable, "-c", CONNECTED], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert talk.stdin is not None
    assert talk.stdout is not None
    assert talk.stdout.readline() == b"connected\n"

    async def play() -> None:
        context = Context()
        host = Host(context)
        await host.apply(HOST)
        talk.stdin.write(b"\n")
        talk.stdin.flush()
        both = {"10.1.1.10", "10.1.2.10"}
        await eventually(lambda: both <= {flow.local_address for flow in host._mptcp.subflows()})
        await host.close()

    try:
        asyncio.run(play())
    finally:
        talk.kill()
        talk.wait()


@in_namespace
def test_a_connection_gets_the_large_send_buffer_on_any_kernel() -> None:
    async def body(host: Host) -> None:
        for end in connected(socket.IPPROTO_MPTCP):
            with end:
                assert SENDER_BYTES <= end.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) < 2 * SENDER_BYTES

    with_host(body)


@in_namespace
def test_a_host_whose_multipath_tcp_is_disabled_is_not_applied() -> None:
    async def body(host: Host) -> None:
        write_sysctls({"net/mptcp/enabled": "0"})
        with pytest.raises(InvalidInputError, match=r"set net\.mptcp\.enabled to 1"):
            await host.apply(HOST)
        assert not host.snapshot()["is_ok"]

    with_host(body)

"""A gateway whose TCP proxy does not work is not applied, and names the cause."""

import asyncio
import socket
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from apps.wan.bonding.agent.proxy import part
from apps.wan.bonding.agent.proxy.interception import RULE
from apps.wan.gateway.agent.role import Gateway
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import run_program
from nfvportal.datapath.linux.nftables import nft
from nfvportal.datapath.linux.syscalls import write_sysctls
from tests.device.in_namespace import in_namespace, ip
from tests.device.wan.agent.many_pairs import ManyPairs
from tests.device.wan.agent.proxy_specs import BRANCH, HUB_PROXY, PROBE, without_realtime
from tests.support.waiting import PATIENCE_S
from tests.unit.wan.agent.specs import PROXY, add_lan, add_wan_wires, own_gateway

HUB = {**BRANCH, "side": "b", "remote_prefixes": [], "proxy": HUB_PROXY}


@without_realtime()
def with_gateway(body: Callable[[Gateway], Awaitable[None]]) -> None:
    """Run ``body`` with a gateway whose process may take its time to start."""

    async def live() -> None:
        async with own_gateway() as gateway:
            await body(gateway)

    part.GRACE_S.update(peer=0, process=PATIENCE_S)  # in a process of our own
    asyncio.run(live())


@in_namespace
def test_a_headquarters_that_cannot_listen_fails_until_it_has_a_free_port() -> None:
    async def body(gateway: Gateway) -> None:
        cause = "tcp_proxy: cannot listen at 10.2.0.1:4785: Address already in use"
        with socket.create_server(("10.2.0.1", 4785)), pytest.raises(InvalidInputError, match=cause):
            await gateway.apply(HUB)
        await gateway.apply({**HUB, "probe": {**PROBE, "port": 4786}})
        socket.create_connection(("10.2.0.1", 4786)).close()

    add_wan_wires()
    ip("address add 10.2.0.1/32 dev lo")
    with_gateway(body)


@in_namespace
def test_a_branch_without_its_address_or_multipath_tcp_fails() -> None:
    async def body(gateway: Gateway) -> None:
        with pytest.raises(InvalidInputError, match=r"cannot connect from 10\.1\.1\.1: Cannot assign"):
            await gateway.apply(BRANCH)
        write_sysctls({"net/mptcp/enabled": "0"})
        with pytest.raises(InvalidInputError, match=r"tcp_proxy: .* set net\.mptcp\.enabled to 1"):
            await gateway.apply(BRANCH)

    add_wan_wires()
    with_gateway(body)


@in_namespace
def test_a_headquarters_that_no_link_reaches_is_no_fault_of_the_proxy() -> None:
    add_wan_wires()
    add_lan()
    with_gateway(lambda gateway: gateway.apply(BRANCH))


@in_namespace
def test_a_branch_fails_once_links_work_and_the_headquarters_does_not_accept_it() -> None:
    async def body(gateway: Gateway) -> None:
        (pair,) = pairs.spec("b")["pairs"]
        proxy: dict[str, Any] = {**PROXY, "addresses": ["10.101.253.232"], "peer": "10.101.0.1"}
        spec = {"pairs": [{**pair, "side": "a", "remote_prefixes": ["10.2.0.0/24"]}]}
        await gateway.apply(spec)
        spec["pairs"][0]["proxy"] = proxy

        async def is_refused() -> bool:
            try:
                await gateway.apply(spec)
            except InvalidInputError as error:
                return "to the headquarters at 10.101.0.1, TCP port 4785: Connection refused" in str(error)
            return False

        async with asyncio.timeout(PATIENCE_S):
            while not await is_refused():  # noqa: ASYNC110
                await asyncio.sleep(0.1)

    pairs = ManyPairs(1, interval_ms=300, multiplier=50)
    with without_realtime(), pairs.branches():
        with_gateway(body)


@in_namespace
def test_a_proxy_whose_rules_were_flushed_leaves_nothing_behind():
    def installed():
        listings = ("-4 route show table all type local", "mptcp endpoint", "mptcp limits")
        return [run_program("ip", *words.split()) for words in listings]

    async def switch_on_and_flush(gateway):
        await gateway.apply(BRANCH)
        assert all(now != earlier for now, earlier in zip(installed(), before, strict=True))
        nft("flush", "ruleset")
        ip(f"rule delete priority {RULE.priority}")

    async def in_one_process(gateway):
        await switch_on_and_flush(gateway)
        ip(f"route flush table {RULE.table}")
        await gateway.withdraw()

    add_wan_wires()
    add_lan()
    before = installed()
    with_gateway(in_one_process)
    assert installed() == before
    with_gateway(switch_on_and_flush)
    with_gateway(lambda gateway: gateway.withdraw())
    assert installed() == before

"""The gateway's role with several site pairs on a real kernel: what happens to one touches no other."""

import asyncio
from typing import Any
from unittest.mock import patch

import pytest

from apps.wan.formats.gateway_spec import parse_pair_spec
from apps.wan.gateway.agent.role import Gateway
from apps.wan.pairs.agent.links.rerouter import Rerouter
from apps.wan.pairs.engine.map_planner import Move
from apps.wan.qos.agent.duplication import PacketDuplication
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.sysctls import IPV4
from tests.device.in_namespace import in_namespace, ip
from tests.device.wan.agent.pair_specs import at_headquarters, pair, state_of
from tests.unit.wan.agent.specs import CLASSES, GATEWAY, Context, add_lan, add_wan_wires, changed, leaves_by


def since_of(state: Any) -> list[float]:
    return [link["since_s"] for link in state["links"]]


def way_to(number: int, index: int = 1) -> str:
    """Return the interface to a branch's host."""
    return leaves_by("10.2.0.10", f"10.{20 + number}.{index}.10")


@in_namespace
def test_every_pair_has_its_own_way_and_one_that_goes_leaves_the_others() -> None:
    async def body(gateway: Gateway, _: Context) -> None:
        await gateway.apply({"pairs": [pair(number) for number in (1, 2, 3)]})
        assert [(way_to(number), way_to(number, 2)) for number in (1, 2, 3)] == [("wan1", "wan2")] * 3
        assert all(item["routes_ok"] for item in gateway.snapshot()["pairs"])  # type: ignore[attr-defined]
        others = [line for line in ip("-4 route show table all").splitlines() if "10.22." not in line]
        await gateway.apply({"pairs": [pair(1), pair(3)]})
        assert ip("-4 route show table all").splitlines() == others
        assert [item["name"] for item in gateway.snapshot()["pairs"]] == ["b1-hq", "b3-hq"]  # type: ignore[attr-defined]

    at_headquarters(body)


@pytest.mark.parametrize("strict", ["all", "wan2"])
@in_namespace
def test_a_strict_reverse_path_filter_lets_a_subnet_come_by_another_link_than_it_is_sent_by(
    strict: str,
) -> None:
    async def body(gateway: Gateway, _: Context) -> None:
        (IPV4 / strict / "rp_filter").write_text("1")
        await gateway.apply({"pairs": [pair(1)]})
        assert leaves_by("10.1.1.10", "10.21.1.10") == "wan1"
        assert "dev lan0" in ip("route get 10.1.1.10 from 10.21.1.10 iif wan2")
        assert (IPV4 / "lan0/rp_filter").read_text() == "0\n"

    at_headquarters(body)


BROKEN: dict[str, tuple[tuple[str | int, ...], object, str]] = {
    "address": (
        ("links", 0, "local"),
        "198.51.100.1",
        "links[0].local: 198.51.100.1 is not an address of this device",
    ),
    "interface": (
        ("links", 1, "interface"),
        "nowhere",
        "links[1].interface: nowhere does not exist on this device",
    ),
    "limit": (("probe", "port"), 99_999, "probe.port: must be a whole number from 1 to 65535"),
    "twin": (("virtual_subnets", 0, "prefix"), "10.21.1.0/24", "virtual_subnets[0].prefix: must differ"),
}


@pytest.mark.parametrize("fault", BROKEN)
@in_namespace
def test_a_pair_that_cannot_follow_goes_on_as_before_and_the_others_follow(fault: str) -> None:
    path, value, words = BROKEN[fault]

    async def body(gateway: Gateway, _: Context) -> None:
        await gateway.apply({"pairs": [pair(1), pair(2)]})
        before = state_of(gateway, "b2-hq")
        broken = changed(pair(2, epoch=5), path, value)
        with pytest.raises(InvalidInputError) as caught:
            await gateway.apply({"pairs": [pair(1, epoch=5), broken, pair(3)]})
        assert str(caught.value).startswith(f"b2-hq: {words}")
        after = state_of(gateway, "b2-hq")
        assert words in after["problem"]
        assert (after["epoch"], after["map"]) == (1, before["map"])
        assert since_of(after) == pytest.approx(since_of(before), abs=0.01), "the old detector goes on"
        assert [way_to(number) for number in (1, 2, 3)] == ["wan1"] * 3
        assert state_of(gateway, "b1-hq")["epoch"] == 5
        await gateway.apply({"pairs": [pair(1, epoch=5), pair(2, epoch=6), pair(3)]})
        assert (state_of(gateway, "b2-hq")["epoch"], state_of(gateway, "b2-hq")["problem"]) == (6, "")

    at_headquarters(body)


@in_namespace
def test_a_new_address_counts_as_soon_as_the_device_has_it() -> None:
    """The inventory first, then the device: the role host asks again, and the old settings probe until it works."""

    async def body(gateway: Gateway, _: Context) -> None:
        await gateway.apply({"pairs": [pair(1)]})
        moved = {"pairs": [changed(pair(1), ("links", 0, "local"), "192.0.2.77")]}
        for _attempt in range(2):
            with pytest.raises(
                InvalidInputError, match=r"b1-hq: links\[0\].local: 192.0.2.77 is not an address"
            ):
                await gateway.apply(moved)
        ip("address add 192.0.2.77/24 dev wan1")
        await gateway.apply(moved)
        assert state_of(gateway, "b1-hq")["problem"] == ""

    at_headquarters(body)


@in_namespace
def test_a_start_with_one_dead_interface_uses_the_other() -> None:
    async def body(gateway: Gateway, _: Context) -> None:
        ip("link del wan1")
        with pytest.raises(InvalidInputError, match=r"links\[0\].interface: wan1 does not exist"):
            await gateway.apply({"pairs": [pair(1)]})
        assert way_to(1, 2) == "wan2"
        ip("link add wan1 type veth peer name wan1-far")
        ip("address add 192.0.2.1/24 dev wan1")
        ip("link set wan1 up")
        ip("link set wan1-far up")
        await gateway.apply({"pairs": [pair(1)]})
        assert way_to(1) == "wan1"

    at_headquarters(body)


@in_namespace
def test_a_pair_that_the_portal_cannot_describe_stays_as_it_is() -> None:
    async def body(gateway: Gateway, context: Context) -> None:
        words = "interface b1-gw:wan1 needs an IPv4 address"
        unclear = {"pairs": [{"number": 1, "name": "b1-hq", "problem": words}, pair(2)]}
        await gateway.apply({"pairs": [pair(1)]})
        await gateway.apply(unclear)
        assert (way_to(1), way_to(2)) == ("wan1", "wan1")
        assert state_of(gateway, "b1-hq")["problem"] == words
        await gateway.close()
        restarted = Gateway(context)
        await restarted.apply(unclear)
        assert way_to(1) == "wan1", "nor after a restart, when only the kernel remembers"
        await restarted.close()

    at_headquarters(body)


@in_namespace
def test_who_cannot_copy_calls_gives_them_their_queue_all_the_same() -> None:
    async def body(gateway: Gateway, _: Context) -> None:
        def refuse(*_: object) -> None:
            raise OSError("the kernel lets nobody change packets")

        with (
            patch.object(PacketDuplication, "reconcile", refuse),
            pytest.raises(InvalidInputError, match="classes: cannot be set up: the kernel lets nobody"),
        ):
            await gateway.apply(
                {"pairs": [pair(1, classes=[CLASSES[0] | {"copies": "always"}, *CLASSES[1:]])]}
            )
        assert "htb" in ip("-details link show dev wan1")

    at_headquarters(body)


@in_namespace
def test_withdrawal_leaves_the_kernel_as_it_was_before_us() -> None:
    async def body(gateway: Gateway, context: Context) -> None:
        before = [ip(f"{what} show") for what in ("nexthop", "rule", "route", "address")]
        await gateway.apply({"pairs": [pair(1), {**GATEWAY, "number": 2, "name": "a-side"}]})
        await gateway.close()
        later = Gateway(context)  # a restart later, the role knows only what the kernel holds
        await later.withdraw()
        assert [ip(f"{what} show") for what in ("nexthop", "rule", "route", "address")] == before
        await later.apply({"pairs": [pair(1)]})
        assert way_to(1) == "wan1", "the portal may change its mind"
        await later.withdraw()
        await later.close()
        assert [ip(f"{what} show") for what in ("nexthop", "rule", "route", "address")] == before

    at_headquarters(body)


@in_namespace
def test_a_gateway_that_starts_again_goes_on_with_the_map_in_the_kernel() -> None:
    """With the spec of a portal of before: one pair, without number and name."""
    add_wan_wires()
    add_lan()

    async def live() -> None:
        first = Gateway(Context())
        await first.apply(GATEWAY)
        assert first.snapshot()["pairs"][0]["routes_ok"]
        assert (leaves_by("10.1.1.10"), leaves_by("10.1.2.10")) == ("wan1", "wan2")
        await first.close()
        rerouter = Rerouter()
        rerouter.adopt(parse_pair_spec(GATEWAY), {1: "fiber", 2: "dsl"})
        rerouter.flip(0, [Move(1, "fiber", "dsl")])
        second = Gateway(Context())
        await second.apply(GATEWAY)
        assert leaves_by("10.1.1.10") == "wan2", "a restart moves nothing before the links are known"
        assert second.snapshot()["pairs"][0]["map"] == {"1": "dsl", "2": "dsl"}
        await second.apply(changed(GATEWAY, ("epoch",), 2))
        assert (leaves_by("10.1.1.10"), second.snapshot()["pairs"][0]["epoch"]) == ("wan2", 2)
        await second.close()

    asyncio.run(live())

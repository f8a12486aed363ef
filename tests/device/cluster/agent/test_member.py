"""Agents beside the members of a cluster: each direction of each path, over a real network that loses packets."""

import asyncio
from collections.abc import Mapping
from typing import Any

import pytest

from apps.cluster.agent import member
from apps.cluster.agent.member import Member, parse_member_spec
from nfvportal.common.errors import InvalidInputError
from tests.device.cluster.agent.role_context import Context
from tests.device.in_namespace import in_namespace, ip
from tests.support.etcd import etcd_run
from tests.support.waiting import PATIENCE_S
from tests.support.web import eventually

ADDRESSES = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.3"}


def spec_of(name: str, **other: object) -> dict[str, Any]:
    peers = {peer: address for peer, address in ADDRESSES.items() if peer != name}
    row = {
        "number": 1, "url": f"http://{ADDRESSES[name]}:2379", "access": {}, "member": name,
        "address": ADDRESSES[name], "port": 4801, "key": "ab" * 32, "peers": peers,
    }  # fmt: skip
    return {"clusters": [{**row, **other}]}


async def paths_become(contexts: Mapping[str, Context], wanted: Mapping[tuple[str, str], object]) -> None:
    """Wait until the members say this of (listener, speaker): state, and whether the speaker hears the listener."""
    seen: dict[tuple[str, str], object] = {}
    for _ in range(int(PATIENCE_S / 0.05)):
        rows = {name: context.newest["paths"][0] for name, context in contexts.items() if context.newest}
        seen = {(name, peer): tuple(word[:2]) for name, told in rows.items() for peer, word in told.items()}
        if seen == wanted:
            return
        await asyncio.sleep(0.05)
    raise AssertionError(seen)


@in_namespace
def test_each_direction_is_told_by_both_ends() -> None:
    # Packets between own addresses pass the table "local" first; ours must come before it.
    ip("rule add pref 100 lookup local")
    ip("rule delete pref 0")
    for address in ADDRESSES.values():
        ip(f"address add {address}/32 dev lo")

    async def play() -> None:
        contexts = {name: Context(name) for name in ADDRESSES}
        roles = {name: Member(context) for name, context in contexts.items()}
        for name, role in roles.items():
            await role.apply(spec_of(name))
        pairs = [(one, other) for one in ADDRESSES for other in ADDRESSES if one != other]
        good = dict.fromkeys(pairs, ("up", True))
        await paths_become(contexts, good)
        assert "connection refused" in contexts["a"].newest["told"][0]

        ip("rule add pref 1 from 10.0.0.1 to 10.0.0.2 blackhole")
        await paths_become(contexts, {**good, ("b", "a"): ("down", None), ("a", "b"): ("up", False)})
        ip("rule delete pref 1")
        await paths_become(contexts, good)

        rtt_ms = contexts["a"].newest["paths"][0]["b"][2]
        assert 0 < rtt_ms < 50

        await roles["c"].close()
        silent = {("a", "c"): ("down", None), ("b", "c"): ("down", None)}
        last = {pair: word for pair, word in good.items() if pair[0] == "c"}
        await paths_become(contexts, {**good, **silent, **last})
        for role in roles.values():
            await role.close()

    asyncio.run(play())


def test_writes_are_tried_where_an_operator_wants_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(member, "WRITE_EVERY_S", 0.05)
    context = Context("a")

    async def play(url: str) -> None:
        role = Member(context)
        await role.apply(spec_of("a", url=url, peers={}, tries_writes=True))
        await eventually(lambda: _commit(context) >= 30)
        await role.close()

    with etcd_run("a") as (etcd,):
        asyncio.run(play(etcd.url))
        assert etcd.post("/v3/kv/range", {"key": "AA==", "range_end": "AA=="}).get("count", 0) == 0


def _commit(context: Context) -> int:
    told = context.newest["told"][0] if context.newest else ""
    return 0 if isinstance(told, str) else int(told["raft"]["commit"])


@pytest.mark.parametrize(
    ("other", "field"),
    [
        ({"port": 0}, "clusters.0.port"),
        ({"key": "xy" * 32}, "clusters.0.key"),
        ({"peers": {"b": ""}}, "clusters.0.peers.b"),
        ({"access": {"password": 5}}, "clusters.0.access.password"),
        ({"more": 1}, "clusters.0.more"),
        ({"tries_writes": "yes"}, "clusters.0.tries_writes"),
    ],
)
def test_spec_names_the_field_that_is_wrong(other: dict[str, object], field: str) -> None:
    with pytest.raises(InvalidInputError) as caught:
        parse_member_spec(spec_of("a", **other))
    assert caught.value.field == field

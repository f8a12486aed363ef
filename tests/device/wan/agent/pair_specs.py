"""Site pairs, and the states of their links."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from apps.wan.gateway.agent.role import Gateway
from tests.unit.wan.agent.specs import GATEWAY, Context, add_lan, add_wan_wires, changed

Spec = dict[str, Any]


def pair(number: int, **changes: object) -> Spec:
    """Return site pair b<number> of a headquarters: own peers and prefixes, the interfaces of all."""
    spec = {**changed(GATEWAY, ("side",), "b"), "number": number, "name": f"b{number}-hq", **changes}
    spec["links"] = [
        {
            **link,
            "name": f"b{number}-{link['name']}",
            "peer": f"{link['peer'].rpartition('.')[0]}.{100 + number}",
        }
        for link in GATEWAY["links"]
    ]
    spec["virtual_subnets"] = [
        {"index": index, "prefix": f"10.{20 + number}.{index}.0/24"} for index in (1, 2)
    ]
    spec["home"] = spec["map"] = {"1": f"b{number}-fiber", "2": f"b{number}-dsl"}
    return spec


def at_headquarters(body: Callable[[Gateway, Context], Awaitable[None]]) -> None:
    """Run ``body`` with a new role on a device with two wide WAN networks."""
    add_wan_wires(24)
    add_lan()

    async def live() -> None:
        context = Context()
        gateway = Gateway(context)
        await body(gateway, context)
        await gateway.close()

    asyncio.run(live())


def state_of(gateway: Gateway, name: str) -> Any:
    pairs: Any = gateway.snapshot()["pairs"]
    return next(pair for pair in pairs if pair["name"] == name)

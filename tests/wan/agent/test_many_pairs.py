"""A headquarters with two hundred branches over two providers: all are heard, and a fault of one is a fault of one."""

import asyncio

from apps.wan.agent.gateway import Gateway
from tests.nfvportal.agent.in_namespace import in_namespace, ip
from tests.support.waiting import wait_until
from tests.wan.agent.many_pairs import ManyPairs, address, failures, states
from tests.wan.agent.specs import Context

# More patient than real ones: the process that is all branches shares this machine with other tests.
PAIRS = ManyPairs(200, interval_ms=200, multiplier=10)


@in_namespace
def test_two_hundred_branches_are_heard_and_one_that_fails_moves_alone() -> None:
    async def live() -> None:
        context, count = Context(), 2 * PAIRS.count
        headquarters = Gateway(context)
        await headquarters.apply(PAIRS.spec("b"))
        await asyncio.to_thread(
            wait_until, lambda: states(headquarters) == ["up"] * count, "all links are up"
        )
        assert not failures(context)
        ip(f"neighbour replace {address(1, 7)} lladdr 02:00:00:00:00:07 nud permanent dev wan1")
        await asyncio.to_thread(wait_until, lambda: failures(context), "the branch is heard to be deaf")
        assert set(failures(context)) == {"b7-1"}
        assert states(headquarters).count("up") == count - 1
        await headquarters.close()

    with PAIRS.branches():
        asyncio.run(live())

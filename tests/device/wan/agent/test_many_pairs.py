"""A headquarters with many branches over two providers: all are heard, and a fault of one is a fault of one."""

import asyncio
import contextlib
import resource
import socket
from pathlib import Path

import pytest

from apps.wan.formats.gateway_spec import MAX_PAIRS
from apps.wan.gateway.agent.role import Gateway
from nfvportal.agent.service import OPEN_FILES
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.descriptors import RESERVED_COUNT
from tests.device.in_namespace import add_wire, in_namespace, ip
from tests.device.wan.agent.many_pairs import HEADQUARTERS, ManyPairs, address, failures, states
from tests.support.waiting import wait_until
from tests.unit.wan.agent.specs import Context

# More patient than real ones: the process that is all branches shares this machine with other tests.
PAIRS = ManyPairs(200, interval_ms=200, multiplier=10)


@in_namespace
@pytest.mark.long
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


def limit_files(count: int) -> None:
    """Set this process's limit of open files, as far as the machine allows."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(count, most), most))


@in_namespace
@pytest.mark.long
def test_the_most_pairs_are_applied_and_heard_under_the_file_limit_of_the_service() -> None:
    async def live() -> None:
        # A role that starts late gets only high descriptors, also for what its threads wait for.
        with contextlib.ExitStack() as files:
            for _ in range(1024):
                files.enter_context(socket.socket())
            headquarters = Gateway(Context())
            await headquarters.apply(most.spec("b"))
        await asyncio.to_thread(
            wait_until, lambda: states(headquarters) == ["up"] * 2 * MAX_PAIRS, "all links are up"
        )
        await headquarters.close()

    most = ManyPairs(MAX_PAIRS, interval_ms=1000, multiplier=20)
    limit_files(OPEN_FILES)
    with most.branches():
        asyncio.run(live())


@in_namespace
def test_an_exhausted_file_limit_is_named_and_leaves_the_agent_able_to_work() -> None:
    async def live() -> None:
        headquarters, spec = Gateway(Context()), ManyPairs(100, interval_ms=1000, multiplier=3).spec("b")
        limit_files(limit)
        with pytest.raises(
            InvalidInputError, match=f"limit of {limit:,} open files: raise LimitNOFILE"
        ) as raised:
            await headquarters.apply(spec)
        assert "does not exist" not in str(raised.value)
        assert ip("nexthop show"), "the first pairs work"
        limit_files(OPEN_FILES)
        await headquarters.apply(spec)
        await headquarters.close()

    limit = len(list(Path("/proc/self/fd").iterdir())) + RESERVED_COUNT + 50
    for wire in (1, 2):
        add_wire(f"wan{wire}", f"{address(wire, HEADQUARTERS)}/16")
    asyncio.run(live())

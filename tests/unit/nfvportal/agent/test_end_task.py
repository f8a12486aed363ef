"""An agent that is stopped while it withdraws a role still ends."""

import asyncio

from nfvportal.agent.role import end_task


async def test_the_callers_own_cancellation_is_not_swallowed():
    is_ending = asyncio.Event()

    async def slow_to_end():
        try:
            await asyncio.Event().wait()
        finally:
            is_ending.set()
            await asyncio.Event().wait()

    caller = asyncio.create_task(end_task(asyncio.create_task(slow_to_end())))
    await is_ending.wait()
    caller.cancel()
    await asyncio.wait([caller])
    assert caller.cancelled()

"""Notices when a headquarters has dropped the address that a disabled proxy's last connections still use.

The spec no longer names that address, so the branch asks it directly.
"""

import asyncio
import socket
from collections.abc import Callable, Iterable
from typing import Final

from apps.wan.bonding.agent.proxy.process import End
from nfvportal.agent.role import end_task

# An outage that is shorter than all attempts together costs no connection.
ATTEMPT_S, ATTEMPT_COUNT = 3.0, 4
PAUSE_S: Final = 5.0


class FormerPeers:
    """``reset`` takes the number of a site pair whose address is gone."""

    def __init__(self, reset: Callable[[int], None]) -> None:
        self._reset = reset
        self._tasks: dict[End, asyncio.Task[None]] = {}

    async def watch(self, ends: Iterable[End]) -> None:
        """Watch exactly these ends. Each needs a working link, or its silence would mean nothing."""
        wanted = set(ends)
        for end in self._tasks.keys() - wanted:
            await end_task(self._tasks.pop(end))
        for end in wanted - self._tasks.keys():
            self._tasks[end] = asyncio.create_task(self._watch(end), name="wan-former-proxy")

    async def _watch(self, end: End) -> None:
        silent_count = 0
        while silent_count < ATTEMPT_COUNT:
            await asyncio.sleep(PAUSE_S)
            silent_count = 0 if await _may_exist(end) else silent_count + 1
        self._reset(end.number)


async def _may_exist(end: End) -> bool:
    with socket.socket() as probe:
        probe.setblocking(False)
        try:
            probe.bind((end.sources[0], 0))
        except OSError:
            return True  # our own address is gone, and we cannot tell
        try:
            async with asyncio.timeout(ATTEMPT_S):
                await asyncio.get_running_loop().sock_connect(probe, end.called_at)
        except OSError as error:
            return isinstance(error, ConnectionRefusedError)
    return True

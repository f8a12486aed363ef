"""Wakes a role when the kernel's network configuration changes. Source: linux/rtnetlink.h, nfnetlink.h."""

import asyncio
import contextlib
import socket
import time
from collections.abc import Callable, Iterator
from typing import Final

from nfvportal.datapath.linux.netfilter import DELETE_ELEMENT, NETLINK_NETFILTER, NEW_ELEMENT
from nfvportal.datapath.linux.netlink import (
    RECEIVE_BYTES,
    RTM_DELROUTE,
    RTM_NEWNEXTHOP,
    RTM_NEWROUTE,
    RTM_NEWTCLASS,
    iter_messages,
)
from nfvportal.datapath.linux.numbers import SITE_PROTOCOL

GROUPS: Final = {
    # Links and queues; IPv4 addresses, routes, rules and sysctls; the same of IPv6; nexthops.
    socket.NETLINK_ROUTE: (1, 4, 5, 7, 8, 24, 9, 11, 19, 25, 32),
    NETLINK_NETFILTER: (7,),
}
NEW_GENERATION: Final = 0xA0F
BGP_PROTOCOLS: Final = (12, 186)
# Changes come in bursts: an address, then its routes.
SETTLE_S, URGENT_SETTLE_S = 0.2, 0.02
# Under constant changes, the pause after a pass is this multiple of its duration.
REST_FACTOR, MAX_REST_S = 10, 1.5
READS_PER_TURN: Final = 256


class KernelWatch:
    """Decides when the next reconciliation pass is due. For the thread of the event loop only."""

    def __init__(self, news: asyncio.Event | None = None) -> None:
        """Take an event that the role may also set, to ask for a pass."""
        self._news = news or asyncio.Event()
        self._sockets: list[socket.socket] = []
        self._is_waiting = False
        self._has_echo = True
        self._echo_s = SETTLE_S
        self._began_s = time.monotonic()

    @contextlib.contextmanager
    def listening(self) -> Iterator[None]:
        """Receive the kernel's notifications within the block."""
        loop = asyncio.get_running_loop()
        with contextlib.ExitStack() as stack:
            stack.callback(self._sockets.clear)
            for protocol, groups in GROUPS.items():
                with contextlib.suppress(OSError):  # a kernel without nftables
                    opened = socket.socket(
                        socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, protocol
                    )
                    stack.enter_context(opened).bind((0, sum(1 << (group - 1) for group in groups)))
                    loop.add_reader(opened, self._read, opened)
                    stack.callback(loop.remove_reader, opened)
                    self._sockets.append(opened)
            yield

    async def wait(self, period_s: float, is_urgent: Callable[[], bool] = lambda: False) -> None:
        """Return shortly after a change, or after the period. Call it again as soon as the pass is over.

        Changes during a pass are usually its own, but may not be, so another pass follows. The pause before it doubles
        each time: a command that changes something and then fails ends up being retried once per period.
        """
        ended_s = time.monotonic()
        rested_s = ended_s + min(MAX_REST_S, REST_FACTOR * (ended_s - self._began_s))
        for opened in self._sockets:
            self._read(opened)
        timeout_s = min(period_s, self._echo_s) if self._has_echo else period_s
        self._echo_s = 2 * timeout_s if self._has_echo else SETTLE_S
        self._is_waiting = True
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._news.wait()
            rested_s = max(rested_s, time.monotonic() + SETTLE_S)
            await asyncio.sleep(URGENT_SETTLE_S)
        for _ in range(round((rested_s - time.monotonic()) / URGENT_SETTLE_S)):
            if is_urgent():
                break
            await asyncio.sleep(URGENT_SETTLE_S)
        self._news.clear()
        self._is_waiting = self._has_echo = False
        self._began_s = time.monotonic()

    def _read(self, opened: socket.socket) -> None:
        for _ in range(READS_PER_TURN):
            try:
                messages = iter_messages(opened.recv(RECEIVE_BYTES))
                is_change = any(_matters(kind, payload) for kind, _, payload in messages)
            except BlockingIOError:
                return
            except OSError:  # the socket's buffer overflowed
                is_change = True
            if is_change and self._is_waiting:
                self._news.set()
            self._has_echo |= is_change


def _matters(kind: int, payload: bytes) -> bool:
    """Whether a notification needs a pass. Failovers, detours, shaper rates and BGP updates are frequent and do not."""
    if kind == RTM_NEWNEXTHOP:
        return payload[2] != SITE_PROTOCOL
    if kind in (RTM_NEWROUTE, RTM_DELROUTE):
        return payload[5] not in BGP_PROTOCOLS and (kind, payload[5]) != (RTM_NEWROUTE, SITE_PROTOCOL)
    return kind not in (NEW_ELEMENT, DELETE_ELEMENT, NEW_GENERATION, RTM_NEWTCLASS)

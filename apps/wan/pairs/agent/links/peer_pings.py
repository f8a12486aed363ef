"""Pings the peers that send no probes, and reports whether they still forward."""

import asyncio
import contextlib
import time
from collections.abc import Callable, Collection, Mapping

from apps.wan.pairs.engine.peer_replies import PING_EVERY_S, PeerReplies
from apps.wan.shared.agent.echo import EchoSocket
from nfvportal.agent.role import end_task


class PeerPings:
    """Runs on the event loop. Site pairs are named.

    Args:
        emit: reports an event (type, data, at).
    """

    def __init__(self, emit: Callable[[str, Mapping[str, object], float], None]) -> None:
        self._emit = emit
        self._silent: dict[str, PeerReplies] = {}
        self._forwarding: set[str] = set()
        self._task: asyncio.Task[None] | None = None

    def begin(self, pair: str, peers: Collection[str]) -> None:
        """Start to ping the other ends of a pair's links."""
        if peers:
            self._silent.setdefault(pair, PeerReplies(peers, time.monotonic()))
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._ping(), name="wan-peer-pings")

    def end(self, pair: str) -> None:
        """Stop for a pair that has probes again, or is gone."""
        self._silent.pop(pair, None)
        self._forwarding.discard(pair)

    async def close(self) -> None:
        """Stop for all pairs."""
        self._silent, self._forwarding = {}, set()
        await end_task(self._task)
        self._task = None

    async def _ping(self) -> None:
        with contextlib.closing(EchoSocket()) as echo:
            while self._silent:
                for each in self._silent.values():
                    for peer in each.peers:
                        echo.send(peer, time.monotonic())
                await asyncio.sleep(PING_EVERY_S)
                now_s = time.monotonic()
                replied = {reply.sender for reply in echo.replies(now_s)}
                for pair in list(self._silent):
                    self._judge(pair, replied, now_s)

    def _judge(self, pair: str, replied: Collection[str], now_s: float) -> None:
        replies = self._silent[pair]
        is_forwarding = replies.update(replied, now_s)
        at_s = time.time() - now_s + replies.last_reply_s
        if is_forwarding and pair not in self._forwarding:
            self._forwarding.add(pair)
            self._emit("wan.peer_forwarding", {"pair": pair}, at_s)
        elif is_forwarding is False:
            if pair in self._forwarding:
                self._emit("wan.peer_not_forwarding", {"pair": pair}, at_s)
            self.end(pair)

"""Joins the database work of all agent sessions of a fleet process: one transaction for many devices."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, Generic, ParamSpec, TypeVar

from channels.db import DatabaseSyncToAsync
from django.db import InterfaceError, OperationalError

from nfvportal.common.wire import Frame

logger = logging.getLogger(__name__)
P = ParamSpec("P")
Item = TypeVar("Item")
Result = TypeVar("Result")
MAX_ITEMS: Final = 200
# A batch that takes longer, perhaps because of one locked row, no longer holds up the next.
OVERTAKE_AFTER_S: Final = 2.0
# Of one device, while the database takes nothing.
MAX_FRAMES_KEPT: Final = 100

_pool = ThreadPoolExecutor(6, thread_name_prefix="agent-database")


class BusyError(Exception):
    """The portal takes no more for now."""


TEMPORARY: Final = (OperationalError, InterfaceError, BusyError)


async def in_database(function: Callable[P, Result], *args: P.args, **kwargs: P.kwargs) -> Result:
    """Call a function in a thread that may use the database."""
    call: Callable[P, Any] = DatabaseSyncToAsync(function, thread_sensitive=False, executor=_pool)
    result: Result = await call(*args, **kwargs)
    return result


class Batcher(Generic[Item, Result]):
    """Calls a function with the items that were submitted during its previous call and the pause after it.

    Args:
        function: returns a result for each item, or ``None``. After an error it gets each item again, alone.
    """

    def __init__(
        self,
        function: Callable[[list[Item]], Sequence[Result] | None],
        pause_s: float = 0.02,
        *,
        has_own_thread: bool = False,
    ) -> None:
        pool = ThreadPoolExecutor(1, thread_name_prefix="agent-database") if has_own_thread else _pool
        self._function = DatabaseSyncToAsync(function, thread_sensitive=False, executor=pool)
        self._pause_s = pause_s
        self._waiting: list[tuple[Item, asyncio.Future[Any]]] = []
        self._runner: asyncio.Task[None] | None = None

    async def submit(self, item: Item) -> Result:
        """Return the item's result, or raise its error."""
        loop = asyncio.get_running_loop()
        if self._runner is None or self._runner.done() or self._runner.get_loop() is not loop:
            self._waiting, self._runner = [], loop.create_task(self._run())
        future: asyncio.Future[Result] = loop.create_future()
        self._waiting.append((item, future))
        return await future

    async def _run(self) -> None:
        running: set[asyncio.Task[None]] = set()
        while self._waiting:
            batch, self._waiting = self._waiting[:MAX_ITEMS], self._waiting[MAX_ITEMS:]
            _, running = await asyncio.wait(
                {*running, asyncio.create_task(self._call(batch))},
                timeout=OVERTAKE_AFTER_S,
                return_when=asyncio.FIRST_COMPLETED,
            )
            if len(running) > 1:  # the other threads stay free for other work
                _, running = await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
            if len(self._waiting) < MAX_ITEMS:
                await asyncio.sleep(self._pause_s)

    async def _call(self, batch: list[tuple[Item, asyncio.Future[Any]]]) -> None:
        try:
            results = await self._function([item for item, _ in batch])
        except Exception as error:
            for item, future in batch:
                if len(batch) > 1 and not isinstance(error, TEMPORARY):
                    await self._call([(item, future)])
                elif not future.done():
                    future.set_exception(error)
            return
        for at, (_, future) in enumerate(batch):
            if not future.done():
                future.set_result(results[at] if results else None)


class FrameQueue:
    """One session's events or summaries, which are committed in their order while the session reads on.

    Args:
        commit: stores and acknowledges frames.
        reconnect: ends the session. The agent then repeats what was not acknowledged.
    """

    def __init__(
        self, commit: Callable[[list[Frame]], Awaitable[None]], reconnect: Callable[[], Awaitable[None]]
    ) -> None:
        self._commit, self._reconnect = commit, reconnect
        self._frames: list[Frame] = []
        self._has_skipped = False
        self._storing: asyncio.Task[None] | None = None

    async def add(self, frame: Frame) -> None:
        """Queue a frame; wait if the queue is full."""
        if len(self._frames) >= MAX_FRAMES_KEPT:
            await self.settle()
        # After the first that was skipped no later one may be taken: they would be stored in the wrong order.
        self._has_skipped |= len(self._frames) >= MAX_FRAMES_KEPT
        if not self._has_skipped:
            self._frames.append(frame)
            if len(self._frames) == 1:
                self.resume()

    def resume(self) -> None:
        """Try to store what waits."""
        if self._frames and (self._storing is None or self._storing.done()):
            self._storing = asyncio.create_task(self._store())

    async def settle(self) -> None:
        """Wait until the current attempt has ended."""
        if self._storing is not None and not self._storing.done():
            await asyncio.wait([self._storing])

    async def _store(self) -> None:
        try:
            while frames := self._frames[:]:
                await self._commit(frames)
                del self._frames[: len(frames)]
        except BusyError:
            return
        except TEMPORARY as error:
            logger.warning("%d reports of an agent are not stored yet: %s", len(self._frames), error)
            return
        except Exception:
            logger.exception("could not store %d reports of an agent", len(self._frames))
            self._has_skipped = True
        if self._has_skipped:
            await self._reconnect()

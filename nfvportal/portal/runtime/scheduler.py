"""Celery beat for several servers: each runs a scheduler, and only the holder of a lease in Valkey sends tasks."""

import contextlib
import logging
import secrets
import socket
import time
from math import inf
from typing import Any, Final

import redis
from celery.beat import Scheduler
from django.conf import settings

from nfvportal.plugins.registry import registry
from nfvportal.portal.runtime.disk_reserve import reserve_keep
from nfvportal.portal.runtime.health.heartbeats import server_heartbeat_delete, server_heartbeat_write, valkey
from nfvportal.portal.runtime.idle_tasks import IdleTasks

logger = logging.getLogger(__name__)
LEASE_KEY: Final = "nfvportal:scheduler"
LEASE_S: Final = 5.0
RENEW_EVERY_S: Final = 1.0
# Bounds the delay of work that a condition overlooks.
LONGEST_SKIP_S: Final = 300.0

_ACQUIRE: Final = """
local holder = redis.call('GET', KEYS[1])
if holder and holder ~= ARGV[1] then return 0 end
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
return 1
"""
_RELEASE: Final = "if redis.call('GET', KEYS[1]) == ARGV[1] then redis.call('DEL', KEYS[1]) end"


class LeasedScheduler(Scheduler):  # type: ignore[misc]  # Celery has no types
    """A standby follows the schedule without sending, so a takeover does not restart the wait for hourly tasks."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        self._holder = f"{socket.gethostname()} {secrets.token_hex(8)}"
        self._started_s = time.monotonic()
        self._elapsed_s = 0.0
        self._sent_at_s: dict[str, float] = {}
        self._idle_tasks = IdleTasks(registry().schedule)
        self._held_until_s = 0.0
        super().__init__(*args, **kwargs)

    @property
    def is_active(self) -> bool:
        """Whether this scheduler holds the lease. It ends here no later than in Valkey."""
        return time.monotonic() < self._held_until_s

    def tick(self, *args: Any, **kwargs: Any) -> float:
        """Acquire or renew the lease, send the due tasks that may have work, and return the seconds to sleep.

        All periods count from one moment, so tasks become due together and share a query. Celery's own loop takes
        one task at a time, and busy-waits before each.
        """
        before_s = self._elapsed_s
        self._elapsed_s = now_s = time.monotonic() - self._started_s
        reserve_keep(settings.PATHS.state)  # here, because no task can be sent once the disk is full
        self._renew()
        periods_s = {name: entry.schedule.seconds for name, entry in self.schedule.items()}
        due = [name for name, every_s in periods_s.items() if now_s // every_s > before_s // every_s]
        if self.is_active:
            self._send(due, now_s)
        next_s = min(((now_s // every_s + 1) * every_s for every_s in periods_s.values()), default=inf)
        wake_at_s = self._started_s + min(next_s, now_s + RENEW_EVERY_S)
        return max(0.0, wake_at_s - time.monotonic())

    def _send(self, due: list[str], now_s: float) -> None:
        idle = self._idle_tasks.among(due)
        for name in due:
            if name not in idle or now_s - self._sent_at_s.get(name, 0.0) >= LONGEST_SKIP_S:
                self._sent_at_s[name] = now_s
                self.apply_entry(self.schedule[name], producer=self.producer)

    def apply_entry(self, entry: Any, producer: Any = None) -> None:
        """Send a task that is due, unless another scheduler is active."""
        if self.is_active:
            super().apply_entry(entry, producer=producer)

    def close(self) -> None:
        """Release the lease, so that a standby takes over at once."""
        if self._elapsed_s:
            self._held_until_s = 0.0
            with contextlib.suppress(redis.RedisError):  # the lease then expires
                valkey().eval(_RELEASE, 1, LEASE_KEY, self._holder)
                server_heartbeat_delete()
        self._idle_tasks.close()
        super().close()

    def _renew(self) -> None:
        was_active, now_s = self.is_active, time.monotonic()
        try:
            is_held = valkey().eval(_ACQUIRE, 1, LEASE_KEY, self._holder, str(int(LEASE_S * 1000)))
            self._held_until_s = now_s + LEASE_S if is_held else 0.0
            server_heartbeat_write()
        except redis.RedisError as error:
            if was_active:
                logger.warning("could not renew the scheduler's lease: %s", error)
        if self.is_active != was_active:
            logger.warning("this scheduler is now %s", "active" if self.is_active else "on standby")

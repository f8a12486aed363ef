"""Celery beat for several servers: each runs a scheduler, and only the holder of a lease in Valkey sends tasks."""

import contextlib
import logging
import secrets
import socket
import time
from typing import Any, Final

import redis
from celery.beat import Scheduler

from nfvportal.health.heartbeats import server_heartbeat_delete, server_heartbeat_write, valkey

logger = logging.getLogger(__name__)
LEASE_KEY: Final = "nfvportal:scheduler"
LEASE_S: Final = 5.0
RENEW_EVERY_S: Final = 1.0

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
        self._renew_at_s = 0.0
        self._held_until_s = 0.0
        super().__init__(*args, **kwargs)

    @property
    def is_active(self) -> bool:
        """Whether this scheduler holds the lease. It ends here no later than in Valkey."""
        return time.monotonic() < self._held_until_s

    def tick(self, *args: Any, **kwargs: Any) -> Any:
        """Acquire or renew the lease when that is due, then run one step of the schedule."""
        if time.monotonic() >= self._renew_at_s:
            self._renew()
        return super().tick(*args, **kwargs)

    def schedules_equal(self, old_schedules: Any, new_schedules: Any) -> bool:
        """Return true: the schedule is fixed at the start. Celery would compare all entries before each task."""
        return True

    def apply_entry(self, entry: Any, producer: Any = None) -> None:
        """Send a task that is due, unless another scheduler is active."""
        if self.is_active:
            super().apply_entry(entry, producer=producer)

    def close(self) -> None:
        """Release the lease, so that a standby takes over at once."""
        if self._renew_at_s:
            self._held_until_s = 0.0
            with contextlib.suppress(redis.RedisError):  # the lease then expires
                valkey().eval(_RELEASE, 1, LEASE_KEY, self._holder)
                server_heartbeat_delete()
        super().close()

    def _renew(self) -> None:
        was_active, now_s = self.is_active, time.monotonic()
        self._renew_at_s = now_s + RENEW_EVERY_S
        try:
            is_held = valkey().eval(_ACQUIRE, 1, LEASE_KEY, self._holder, str(int(LEASE_S * 1000)))
            self._held_until_s = now_s + LEASE_S if is_held else 0.0
            server_heartbeat_write()
        except redis.RedisError as error:
            if was_active:
                logger.warning("could not renew the scheduler's lease: %s", error)
        if self.is_active != was_active:
            logger.warning("this scheduler is now %s", "active" if self.is_active else "on standby")

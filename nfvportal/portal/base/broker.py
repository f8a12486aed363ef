"""Adapts Kombu's Redis transport: its TLS options, and the redelivery of a living worker's messages.

Kombu's Redis transport redelivers every message that has been unacknowledged for the visibility timeout, whether its
worker died or not. A task that waits for its countdown, or runs for longer, would be started again each time.
"""

import logging
import time
from typing import Any, Final
from urllib.parse import parse_qsl, urlencode, urlsplit

import redis
from celery import bootsteps

logger = logging.getLogger(__name__)
VISIBILITY_TIMEOUT_S: Final = 5
RENEW_EVERY_S: Final = 1.0


def broker_settings(url: str) -> dict[str, Any]:
    """Return Celery's settings for a broker. redis-py parses the TLS options, because Kombu cannot parse them all."""
    parts = urlsplit(url)
    if parts.scheme != "rediss":
        return {"broker_url": url}
    others = [(name, value) for name, value in parse_qsl(parts.query) if not name.startswith("ssl_")]
    options = redis.ConnectionPool.from_url(url).connection_kwargs
    return {
        "broker_url": parts._replace(query=urlencode(others)).geturl(),
        "broker_use_ssl": {name: value for name, value in options.items() if name.startswith("ssl_")},
    }


class VisibilityRenewal(bootsteps.StartStopStep):  # type: ignore[misc]  # Celery has no types
    """A step of the worker's consumer: restarts the visibility timeout of all messages that the worker holds."""

    requires = ("celery.worker.consumer.tasks:Tasks",)
    _timer_entry: Any = None

    def start(self, consumer: Any) -> None:
        """Renew for as long as this connection to the broker lasts."""
        self.stop(consumer)
        channel = consumer.task_consumer.channel
        skip_restore_after_loss(channel)
        skip_empty_redelivery(channel)
        self._timer_entry = consumer.timer.call_repeatedly(RENEW_EVERY_S, _renew, (channel,))

    def stop(self, consumer: Any) -> None:
        """Stop renewing."""
        if self._timer_entry is not None:
            self._timer_entry.cancel()
            self._timer_entry = None

    def shutdown(self, consumer: Any) -> None:
        """Stop renewing."""
        self.stop(consumer)


def skip_restore_after_loss(channel: Any) -> None:
    """Let a channel close although its connection is gone; the visibility timeout then redelivers its messages.

    Celery discards a lost connection and then closes its channel. Kombu would try to restore unacknowledged messages
    over it, and raise an ``AttributeError``, after which the worker hangs.
    """
    restore = channel.qos.restore_unacked

    def restore_if_connected(*arguments: Any, **options: Any) -> Any:
        return restore(*arguments, **options) if getattr(channel.connection, "client", None) else None

    channel.qos.restore_unacked = restore_if_connected


def skip_empty_redelivery(channel: Any) -> None:
    """Redeliver only if a message is overdue. Kombu would take and release a lock in Valkey for every check."""
    qos = channel.qos
    restore = qos.restore_visible

    def restore_if_overdue(*arguments: Any, **options: Any) -> None:
        with channel.conn_or_acquire() as client:
            overdue_count = client.zcount(qos.unacked_index_key, 0, time.time() - qos.visibility_timeout)
        if overdue_count:
            restore(*arguments, **options)

    qos.restore_visible = restore_if_overdue


def _renew(channel: Any) -> None:
    qos = channel.qos
    held = qos._delivered.keys() - qos._dirty  # Kombu has no public list of unacknowledged messages
    if not held:
        return
    try:
        with channel.conn_or_acquire() as client:
            # Only existing members: an acknowledged or redelivered message must not come back.
            client.zadd(qos.unacked_index_key, dict.fromkeys(held, time.time()), xx=True)
    except (redis.RedisError, OSError) as error:
        logger.warning("could not renew %d messages; their tasks may run twice: %s", len(held), error)

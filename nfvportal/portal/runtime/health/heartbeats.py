"""Signs of life of the workers, in Valkey: beat sends a task to each queue, whoever runs it writes the time."""

import socket
import time
from functools import cache
from typing import cast

import redis
from django.conf import settings

from nfvportal.plugins.queues import QUEUES

PREFIX = "nfvportal:heartbeat:"
SERVERS_KEY = "nfvportal:servers"
SERVER_FORGOTTEN_AFTER_S = 3600
TIMEOUT_S = 1.0


def heartbeat_write(queue: str) -> None:
    """Say that a queue's tasks are run."""
    valkey().set(PREFIX + queue, time.time(), ex=3600)


def heartbeat_ages_s() -> dict[str, float | None]:
    """Return how long ago each queue gave a sign; ``None``: never, or not within an hour.

    Raises:
        redis.RedisError: Valkey is away.
    """
    now_s = time.time()
    # redis-py types one answer for its blocking and its asyncio client.
    values = cast("list[bytes | None]", valkey().mget([PREFIX + queue for queue in QUEUES]))
    return {
        queue: max(0.0, now_s - float(value)) if value is not None else None
        for queue, value in zip(QUEUES, values, strict=True)
    }


def server_heartbeat_write() -> None:
    """Record that this server runs, and forget servers that failed long ago."""
    now_s = time.time()
    with valkey().pipeline(transaction=False) as pipeline:
        pipeline.zadd(SERVERS_KEY, {socket.gethostname(): now_s})
        pipeline.zremrangebyscore(SERVERS_KEY, 0, now_s - SERVER_FORGOTTEN_AFTER_S)
        pipeline.execute()


def server_heartbeat_delete() -> None:
    """Record that this server was stopped on purpose."""
    valkey().zrem(SERVERS_KEY, socket.gethostname())


def server_ages_s() -> dict[str, float]:
    """Return the age of each server's last heartbeat, by host name.

    Raises:
        redis.RedisError: Valkey is unreachable.
    """
    now_s = time.time()
    rows = cast("list[tuple[bytes, float]]", valkey().zrange(SERVERS_KEY, 0, -1, withscores=True))
    return {name.decode(): max(0.0, now_s - at_s) for name, at_s in sorted(rows)}


def waiting_counts() -> dict[str, int]:
    """Return how many tasks wait in each queue.

    Raises:
        redis.RedisError: Valkey is away.
    """
    with valkey().pipeline(transaction=False) as pipeline:
        for queue in QUEUES:
            pipeline.llen(queue)
        return dict(zip(QUEUES, pipeline.execute(), strict=True))


@cache
def valkey() -> "redis.Redis":
    """Return this process's connection pool to Valkey."""
    return redis.Redis.from_url(
        settings.VALKEY_URL, socket_timeout=TIMEOUT_S, socket_connect_timeout=TIMEOUT_S
    )

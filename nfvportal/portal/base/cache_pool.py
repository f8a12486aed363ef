"""The connections of Django's cache."""

from functools import cache
from typing import Any

from redis import ConnectionPool


class SharedPool(ConnectionPool):
    """One pool for a process. Django makes a cache for each request and asyncio task, and each would connect."""

    @classmethod
    @cache
    def from_url(cls, url: str, **options: Any) -> ConnectionPool:  # type: ignore[override]
        """Return the pool of this address."""
        return ConnectionPool.from_url(url, **options)

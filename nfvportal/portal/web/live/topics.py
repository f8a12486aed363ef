"""The topics of the live stream, by prefix, from the manifests."""

import re
from collections.abc import Callable
from pkgutil import resolve_name
from typing import Any, Final, cast

from django.contrib.auth.models import User

from nfvportal.plugins import Topic
from nfvportal.plugins.registry import registry

Snapshot = Callable[[User, str], dict[str, Any]]


TOPICS = registry().topics
KEY_PATTERN: Final = re.compile(r"[A-Za-z0-9_.-]{1,64}")


def topic_find(topic: str) -> Topic | None:
    """Return the table's row for a topic; ``None`` when no such topic can exist."""
    prefix, separator, key = topic.partition(":")
    row = TOPICS.get(prefix)
    if row is None or row.has_key != bool(separator):
        return None
    if row.has_key and not KEY_PATTERN.fullmatch(key):
        return None
    return row


def snapshot_function(row: Topic) -> Snapshot:
    """Return the function that makes the topic's snapshot."""
    return cast(Snapshot, resolve_name(row.snapshot))

"""Reactions that take all waiting events at once, so that an outage of many sites costs few queries.

One worker at a time runs them. If one fails or meets a long lock, its events go to its ordinary task, one by one.
"""

import logging
import time
from collections import defaultdict
from collections.abc import Callable
from datetime import timedelta
from pkgutil import resolve_name
from typing import Final

from django.core.cache import cache
from django.db.models import F, Func, QuerySet, Value
from django.utils import timezone

from nfvportal.plugins.registry import registry
from nfvportal.portal.base.bulk_sql import is_lock_conflict, lock_timeout, try_lock
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.services import BULK, bulk_reactions_wake, event_dispatch

logger = logging.getLogger(__name__)
LOCK: Final = 0x6E667665  # "nfve"
BATCH_SIZE: Final = 150
BUDGET_S: Final = 2.0
LOCK_TIMEOUT_S: Final = 5.0
URGENT_FOR: Final = timedelta(minutes=1)
STORM_FROM_EVENTS: Final = 100
STORM_KEY: Final = "storm"
YIELD_AT_MOST_S: Final = 15


def waiting_events() -> QuerySet[Event]:
    """Return the events that wait for their bulk reactions, oldest first."""
    # The exclusion selects the partial index; sorting by ID alone would select the primary key's.
    return (
        Event.objects.exclude(pending_tasks=[]).filter(pending_tasks__contains=[BULK]).order_by(F("id") + 0)
    )


def storm_note() -> None:
    """Note that many events are still on their way: their agents are waiting to connect."""
    cache.set(STORM_KEY, True, 10)


def is_storm() -> bool:
    """Whether many events wait, or are expected from a crowd of agents that is connecting."""
    return STORM_KEY in cache or many_events_wait()


def many_events_wait() -> bool:
    """Whether the reactions have fallen behind."""
    return waiting_events().order_by()[STORM_FROM_EVENTS:].exists()


def yields_to_storm(work: str, is_stormy: Callable[[], bool] = is_storm) -> bool:
    """Whether some work should skip its turn during a storm. It still gets a turn now and then."""
    return is_stormy() and not cache.add(f"storm:{work}", True, YIELD_AT_MOST_S)


def bulk_reactions_run() -> int:
    """Work off the waiting events for a while, unless another worker does; return how many."""
    count, until_s = 0, time.monotonic() + BUDGET_S
    with try_lock(LOCK) as is_mine:
        while is_mine and time.monotonic() < until_s and (events := _next_batch()):
            _react(events)
            count += len(events)
    if is_mine and waiting_events().exists():  # its own message may have found the lock taken
        bulk_reactions_wake()
    return count


def _next_batch() -> list[Event]:
    """Return the oldest events, or first those of devices with an urgent one. Each device's order is kept."""
    ids = list(waiting_events().values_list("pk", flat=True)[:BATCH_SIZE])
    if len(ids) == BATCH_SIZE:
        types = [name for name, declared in registry().events.items() if declared.is_urgent]
        urgent = Event.objects.filter(type__in=types, at__gt=timezone.now() - URGENT_FOR).values("device_id")
        first = waiting_events().filter(device_id__in=urgent).values_list("pk", flat=True)[:BATCH_SIZE]
        ids = list(first) or ids
    return list(Event.objects.filter(pk__in=ids).order_by("id"))


def _react(events: list[Event]) -> None:
    by_function = defaultdict[str, dict[Event, str]](dict)
    for event in events:
        for task in registry().reactions.get(event.type, ()):
            if function := registry().bulk_reactions.get(task):
                by_function[function][event] = task
    for function, tasks in by_function.items():
        try:
            with lock_timeout(LOCK_TIMEOUT_S):
                resolve_name(function)(list(tasks))
        except Exception as error:
            message = "%s failed for %d events, which are now processed one by one"
            if is_lock_conflict(error):  # expected beside a long change
                logger.warning(f"{message}: another transaction holds their rows", function, len(tasks))
            else:
                logger.exception(message, function, len(tasks))
            for event, task in tasks.items():
                _pending_change([event], "array_append", task)
                event.pending_tasks = [task]
                event_dispatch(event)
    _pending_change(events, "array_remove", BULK)


def _pending_change(events: list[Event], function: str, task: str) -> None:
    rows = Event.objects.filter(pk__in=[event.pk for event in events])
    rows.update(pending_tasks=Func(F("pending_tasks"), Value(task), function=function))

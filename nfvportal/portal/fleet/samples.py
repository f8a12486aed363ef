"""What agents measure, on its way to the tasks that take it: one message for many devices, so that a worker wakes up
four times a second and not four times a second for each device.
"""

import asyncio
import logging
import time
from collections import defaultdict, deque
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from functools import partial
from pkgutil import resolve_name
from typing import Any, Final

from django.db import InterfaceError, OperationalError, transaction
from django.db.models import Q
from prometheus_client import Counter

from nfvportal.celery import app
from nfvportal.portal.base.bulk_sql import is_missing_reference, run_giving_way
from nfvportal.portal.fleet.ownership import owned_rows, sample_claims_confirm
from nfvportal.portal.inventory.desired import SPECS
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.runtime.health.heartbeats import waiting_counts
from nfvportal.portal.web.live.publish import followed_kinds

logger = logging.getLogger(__name__)
Columns = Mapping[str, Sequence[Any]]
Batch = tuple[str, int, Columns]  # role, number of the device, what it measured

GATHER_S: Final = 0.25
# While no browser is connected, fewer and larger messages cost less CPU time.
UNWATCHED_GATHER_S: Final = 1.0
# While a worker has not even begun with the last message, the next one gathers here. Sent behind it, samples would wait
# in line, and on a busy machine every page would for ever show what was measured many seconds ago.
QUEUE_MAX: Final = 1
# Longer than a worker needs to start again.
KEEP_S: Final = 5.0
EXPIRE_S: Final = 10
# Reached only while the broker is away or slow: a quarter of a second of a thousand devices is less.
WAITING_BYTES_MAX: Final = 8_000_000

DROPPED = Counter(
    "nfvportal_agent_sample_batches_dropped",
    "Sample batches dropped: broker unavailable or slow, workers behind, or quota exceeded",
)


class Outlet:
    """Samples of all agents that this process serves, on their way to one queue."""

    def __init__(self, queue: str, gather_s: float, queue_max: int, unwatched_gather_s: float = 0.0) -> None:
        self._queue = queue
        self._gather_s = self._next_gather_s = gather_s
        self._unwatched_gather_s = unwatched_gather_s
        self._queue_max = queue_max
        self._waiting: deque[tuple[float, int, Batch]] = deque()  # since when, size in bytes
        self._waiting_bytes = 0
        self._sending: asyncio.Task[None] | None = None

    def take(self, batch: Batch, size_bytes: int) -> None:
        """Take a batch, and return at once: events behind it must not be late because the broker is slow."""
        now_s = time.monotonic()
        self._waiting.append((now_s, size_bytes, batch))
        self._waiting_bytes += size_bytes
        while self._waiting_bytes > WAITING_BYTES_MAX or self._waiting[0][0] < now_s - KEEP_S:
            self._waiting_bytes -= self._waiting.popleft()[1]
            DROPPED.inc()
        loop = asyncio.get_running_loop()
        if self._sending is None or self._sending.done() or self._sending.get_loop() is not loop:
            self._sending = loop.create_task(self._send())

    async def _send(self) -> None:
        pause_s = self._next_gather_s
        while self._waiting:
            await asyncio.sleep(pause_s)
            pause_s = GATHER_S
            batches: list[Batch] = []
            try:
                if (await asyncio.to_thread(waiting_counts))[self._queue] >= self._queue_max:
                    continue
                batches, self._waiting_bytes = [batch for _, _, batch in self._waiting], 0
                self._waiting.clear()
                await asyncio.to_thread(self._send_one, batches)
                pause_s = self._next_gather_s
            except Exception as error:  # the broker's client raises errors of several libraries
                DROPPED.inc(len(batches))
                logger.debug("dropped %d batches of samples: %s", len(batches), error)

    def _send_one(self, batches: list[Batch]) -> None:
        app.send_task("inventory.ingest", args=[batches], queue=self._queue, retry=False, expires=EXPIRE_S)
        if self._unwatched_gather_s:
            self._next_gather_s = self._gather_s if followed_kinds() else self._unwatched_gather_s


_telemetry = Outlet("telemetry", GATHER_S, QUEUE_MAX, UNWATCHED_GATHER_S)
_urgent = Outlet("control", 0.0, 100)  # among other tasks


def samples_forward(batch: Batch, size_bytes: int) -> None:
    """Send a batch to the task of its role, with what others measured meanwhile."""
    role = SPECS.get(batch[0])
    if role is not None and role.samples_task:
        (_urgent if role.has_urgent_samples else _telemetry).take(batch, size_bytes)


def _merged(batches: Sequence[Batch]) -> list[Batch]:
    """Join a device's batches that have the same columns, where its role allows it: fewer calls cost less."""
    merged: list[Batch] = []
    joined: dict[tuple[str, int, frozenset[str]], dict[str, list[Any]]] = {}
    for role, device_id, columns in batches:
        key = (role, device_id, frozenset(columns))
        is_mergeable = role in SPECS and SPECS[role].has_mergeable_samples
        if not is_mergeable or len({len(column) for column in columns.values()}) != 1:
            merged.append((role, device_id, columns))
            continue
        if key not in joined:
            joined[key] = {name: [] for name in columns}
            merged.append((role, device_id, joined[key]))
        for name, column in columns.items():
            joined[key][name] += column
    return merged


def _of_active_machines(batches: Sequence[Batch]) -> list[Batch]:
    """Drop the batches of idle machines, and give those of an active standby the ID of the device that it replaces."""
    ids = {device_id for role, device_id, _ in batches if role in SPECS and SPECS[role].standby}
    rows = Device.objects.order_by().filter(Q(pk__in=ids) | Q(standby_for__in=ids)).exclude(standby_for=None)
    owners: dict[tuple[str, int | None], int | None] = {}
    for pk, principal, is_active, roles in rows.values_list(
        "pk", "standby_for", "has_taken_over", "inherited_roles"
    ):
        for role in roles:
            owners[role, pk], owners[role, principal] = (principal, None) if is_active else (None, principal)
    return [
        (role, owner, columns)
        for role, pk, columns in batches
        if (owner := owners.get((role, pk), pk)) is not None
    ]


def samples_ingest(batches: Sequence[Batch], *, can_retry: bool = False) -> None:
    """Give the batches to their roles; what fails costs no other batch.

    Args:
        can_retry: the caller has a transaction, and gets the temporary errors of the database.
    """
    raised = (OperationalError, InterfaceError) if can_retry else ()
    batches = _merged(_of_active_machines([batch for batch in batches if batch[0] in SPECS]))
    by_role = defaultdict[str, list[Batch]](list)
    for batch in batches:
        by_role[batch[0]].append(batch)
    for role, own in by_role.items():
        if SPECS[role].bulk_samples:
            try:
                if can_retry:
                    with transaction.atomic():
                        _bulk_ingest(role, own)
                else:
                    run_giving_way(partial(_bulk_ingest, role, own))
                continue
            except raised:
                raise
            except Exception as error:
                _log(error, f"{len(own)} batches of {role} failed together, and are taken one by one")
        for _, device_id, columns in own:
            try:
                with transaction.atomic() if can_retry else nullcontext():
                    if (rows := owned_rows(role=role, device_id=device_id, columns=columns)) is not None:
                        app.tasks[SPECS[role].samples_task].run(device_id=device_id, columns=rows)
            except raised:
                raise
            except Exception as error:
                DROPPED.inc()
                _log(error, f"samples of {role} from device {device_id}")


def _log(error: Exception, words: str) -> None:
    """Log a failure. It is no fault if a user has just deleted what the samples are about."""
    if is_missing_reference(error):
        logger.info("%s: an object was deleted meanwhile", words)
    else:
        logger.error(words, exc_info=error)


def _bulk_ingest(role: str, batches: Sequence[Batch]) -> None:
    claims = sample_claims_confirm(batches)
    owned = (
        (pk, owned_rows(role=role, device_id=pk, columns=columns, claims=claims))
        for _, pk, columns in batches
    )
    resolve_name(SPECS[role].bulk_samples)([(pk, columns) for pk, columns in owned if columns is not None])

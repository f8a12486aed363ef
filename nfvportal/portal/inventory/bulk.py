"""Transactions that write many objects: follow-up work runs once at the end, and not once per object."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar

from django.db import connection, transaction

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.journal import journal

Item = TypeVar("Item")
Result = TypeVar("Result")
# So many objects are written at once, between two reports of progress.
BATCH_SIZE: Final = 250
# Smaller tables are fast with any query plan.
ANALYZE_FROM_ROWS: Final = 100
_GROWN_TABLES: Final = """
    SELECT s.relid::regclass::text FROM pg_stat_xact_user_tables s JOIN pg_class c ON c.oid = s.relid
    WHERE s.n_tup_ins >= greatest(%s, c.reltuples / 2)
"""


@dataclass(slots=True)
class _Bulk:
    pending: dict[Callable[[list[Any]], object], list[Any]] = field(default_factory=dict)
    # Function -> how often it was deferred; a measure of how many objects of one kind were written.
    counts: dict[Callable[[list[Any]], object], int] = field(default_factory=dict)
    last: set[Callable[[list[Any]], object]] = field(default_factory=set)


_bulk: ContextVar[_Bulk | None] = ContextVar("bulk", default=None)


@contextmanager
def bulk_changes() -> Iterator[None]:
    """Open a transaction in which ``defer`` collects its items until the outermost such block ends."""
    if _bulk.get() is not None:
        with transaction.atomic():
            yield
        return
    bulk = _Bulk()
    with journal():
        token = _bulk.set(bulk)
        try:
            yield
            if transaction.get_rollback():
                return
            if sum(bulk.counts.values()) >= ANALYZE_FROM_ROWS:
                grown_tables_analyze()
            while bulk.pending:
                function = min(bulk.pending, key=bulk.last.__contains__)
                function(bulk.pending.pop(function))
        finally:
            _bulk.reset(token)


def batches(items: Sequence[Item]) -> Iterator[Sequence[Item]]:
    """Yield consecutive slices of ``BATCH_SIZE``."""
    return (items[start : start + BATCH_SIZE] for start in range(0, len(items), BATCH_SIZE))


def batch_write(
    items: Sequence[Item],
    write: Callable[[Sequence[Item]], Iterable[Result]],
    reject: Callable[[Item, Any], None],
    errors: tuple[type[Exception], ...] = (InvalidInputError,),
) -> list[Result]:
    """Write items together, and return the results of those that were accepted.

    A service does not say which object of a batch is at fault. So after an error each half is written by itself, until
    the faulty items stand alone. They get the same errors as if all had been written one by one.

    Args:
        write: runs in a savepoint. It may get an item again, and must then begin with unsaved rows again.
        reject: gets each faulty item with its error. It may raise, to stop at the first.
    """
    if not items:
        return []
    try:
        with transaction.atomic():
            return list(write(items))
    except errors as error:
        if len(items) == 1:
            reject(items[0], error)
            return []
    middle = len(items) // 2
    return [
        each for half in (items[:middle], items[middle:]) for each in batch_write(half, write, reject, errors)
    ]


def defer(function: Callable[[list[Item]], object], items: Iterable[Item], *, is_last: bool = False) -> None:
    """Call ``function`` with the items now, or within ``bulk_changes`` once at its end with those of all calls.

    Items stay when a savepoint is rolled back, so the function must tolerate some that are obsolete.

    Args:
        is_last: call it after the other functions, because they defer further items to it.
    """
    bulk = _bulk.get()
    if bulk is None:
        function(list(items))
        return
    if is_last:
        bulk.last.add(function)
    bulk.pending.setdefault(function, []).extend(items)
    count = bulk.counts[function] = bulk.counts.get(function, 0) + 1
    if count > ANALYZE_FROM_ROWS and count.bit_count() == 1:
        grown_tables_analyze()


def grown_tables_analyze(from_rows: int = ANALYZE_FROM_ROWS) -> None:
    """Refresh the planner's statistics of the tables that this transaction has enlarged by half or more.

    Autovacuum sees the rows only after the commit, and up to a minute later. Until then PostgreSQL would plan for
    empty tables: a sequential scan for each lookup, and joins in quadratic time.
    """
    with connection.cursor() as cursor:
        cursor.execute(_GROWN_TABLES, [from_rows])
        if tables := [table for (table,) in cursor.fetchall()]:
            cursor.execute(f"ANALYZE (SKIP_LOCKED) {', '.join(tables)}")

"""Transactions that write many objects: follow-up work runs once at the end, and not once per object."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar

from django.db import connection, transaction

from nfvportal.portal.audit.journal import journal

Item = TypeVar("Item")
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

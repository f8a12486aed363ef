"""Statements for work on many rows that Django's ORM lacks, or builds too slowly."""

import json
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final, TypeVar

from django.db import OperationalError, connection, models, transaction
from django.db.models.expressions import Expression, RawSQL
from psycopg2.errorcodes import DEADLOCK_DETECTED, FOREIGN_KEY_VIOLATION, LOCK_NOT_AVAILABLE

Row = TypeVar("Row", bound=models.Model)
# Half of PostgreSQL's default deadlock timeout.
_GIVE_WAY_AFTER_MS: Final = 500


def among(ids: Iterable[int]) -> RawSQL:
    """Return IDs for a lookup ``__in``, as one array. Django and PostgreSQL are slow with thousands of parameters."""
    return RawSQL("SELECT unnest(%s::bigint[])", ["{" + ",".join(map(str, ids)) + "}"])


def grouped(rows: Iterable[Row], attribute: str) -> defaultdict[int, list[Row]]:
    """Return rows by the value of a foreign key, such as ``gateway_id``, in their order."""
    groups = defaultdict(list)
    for row in rows:
        groups[getattr(row, attribute)].append(row)
    return groups


def rows_insert(rows: Sequence[models.Model]) -> None:
    """Do what ``bulk_create`` does, without its work on each value. No field may convert its value when it is saved."""
    if not rows:
        return
    meta: Any = rows[0]._meta
    stamped = [field for field in meta.concrete_fields if getattr(field, "auto_now_add", False)]
    defaulted = [field for field in meta.concrete_fields if field.has_db_default()]
    # By the columns that the database fills in.
    groups = defaultdict[tuple[Any, ...], list[models.Model]](list)
    for row in rows:
        row._prepare_related_fields_for_save("rows_insert")  # type: ignore[attr-defined]
        for field in stamped:
            field.pre_save(row, add=True)
        left = [field for field in defaulted if isinstance(getattr(row, field.attname), Expression)]
        groups[(meta.pk, *left) if row.pk is None else (*left,)].append(row)
    for filled, group in groups.items():
        _group_insert(meta, group, filled)


def _group_insert(meta: Any, rows: Sequence[models.Model], filled: Sequence[Any]) -> None:
    given = {field.column: field.attname for field in meta.concrete_fields if field not in filled}
    values = [{column: getattr(row, name) for column, name in given.items()} for row in rows]
    returned = filled or [meta.pk]
    columns = ", ".join(f'"{column}"' for column in given)
    results = ", ".join(f'"{field.column}"' for field in returned)
    with connection.cursor() as cursor:
        cursor.execute(
            f'INSERT INTO "{meta.db_table}" ({columns}) SELECT {columns} '  # noqa: S608  # names of a model
            f'FROM jsonb_populate_recordset(NULL::"{meta.db_table}", %s) RETURNING {results}',
            [json.dumps(values, default=str)],
        )
        for row, result in zip(rows, cursor.fetchall(), strict=True):
            row._state.adding, row._state.db = False, connection.alias
            for field, value in zip(returned, result, strict=True):
                is_json = isinstance(field, models.JSONField)
                setattr(row, field.attname, json.loads(value) if is_json else value)


def rows_update(rows: Collection[models.Model], fields: Sequence[str]) -> None:
    """Do what ``bulk_update`` does, without its ``CASE`` for each value. Lock the rows first, in the order of keys."""
    if not rows:
        return
    meta: Any = next(iter(rows))._meta
    named = [meta.pk, *map(meta.get_field, fields)]
    values = [{field.column: getattr(row, field.attname) for field in named} for row in rows]
    changes = ", ".join(f'"{field.column}" = new."{field.column}"' for field in named[1:])
    table, key = meta.db_table, meta.pk.column
    with connection.cursor() as cursor:
        cursor.execute(
            f"UPDATE {table} old SET {changes} FROM jsonb_populate_recordset(NULL::{table}, %s) new "  # noqa: S608  # names of a model
            f"WHERE old.{key} = new.{key} AND old.{key} = ANY(%s)",
            [json.dumps(values, default=str), [row.pk for row in rows]],
        )


@contextmanager
def try_lock(number: int) -> Iterator[bool]:
    """Yield whether this process got an advisory lock, which it then holds across transactions."""
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_try_advisory_lock(%s)", [number])
        is_mine = cursor.fetchone()[0]
    try:
        yield is_mine
    finally:
        if is_mine:
            unlock(number)


def unlock(number: int) -> None:
    """Release an advisory lock, unless it went with the connection."""
    if connection.connection is not None and connection.is_usable():
        with connection.cursor() as cursor:
            cursor.execute("SELECT pg_advisory_unlock(%s)", [number])


@contextmanager
def lock_timeout(seconds: float) -> Iterator[None]:
    """Make statements raise ``OperationalError`` rather than wait longer for a lock."""
    with connection.cursor() as cursor:
        cursor.execute("SET lock_timeout = %s", [int(1000 * seconds)])
    try:
        yield
    finally:
        if connection.connection is not None and connection.is_usable():
            with connection.cursor() as cursor:
                cursor.execute("RESET lock_timeout")


def is_lock_conflict(error: BaseException) -> bool:
    """Whether a statement gave way to another transaction, in a deadlock or after its lock timeout."""
    return getattr(error.__cause__, "pgcode", "") in (DEADLOCK_DETECTED, LOCK_NOT_AVAILABLE)


def is_missing_reference(error: BaseException) -> bool:
    """Whether a statement violated a foreign key, as it does when a user has just deleted what it refers to."""
    return getattr(error.__cause__, "pgcode", "") == FOREIGN_KEY_VIOLATION


def run_giving_way(work: Callable[[], object]) -> None:
    """Run work in a transaction that starts again whenever it waits for a lock, and so frees its own.

    Otherwise PostgreSQL ends whichever transaction completes a deadlock. Beside frequent work, a long change would be
    that one at each attempt.
    """
    while True:
        try:
            with transaction.atomic():
                with connection.cursor() as cursor:
                    cursor.execute("SET LOCAL lock_timeout = %s", [_GIVE_WAY_AFTER_MS])
                work()
        except OperationalError as error:
            if not is_lock_conflict(error):
                raise
        else:
            return


def rows_lock(rows: models.QuerySet[Row], keys: Collection[int]) -> dict[int, Row]:
    """Return rows by primary key, locked until the transaction ends. Missing ones are created with their defaults."""
    locked = rows.filter(pk__in=keys).order_by("pk").select_for_update(no_key=True)
    found = {row.pk: row for row in locked}
    if missing := sorted(set(keys) - found.keys()):
        rows.bulk_create([rows.model(pk=key) for key in missing], ignore_conflicts=True)
        found |= {row.pk: row for row in locked.filter(pk__in=missing)}
    return found

"""Empty the test database after tests that commit: only tables that hold rows, and none that the migrations filled.

Django truncates all of them and makes permissions and groups anew, which takes ten times as long.
"""

from typing import Final

from django.core.management import CommandError
from django.db import OperationalError, connection, transaction
from django.test import TransactionTestCase

_TABLES: Final = """
SELECT relname FROM pg_class
WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p') AND NOT relispartition
"""
# Table -> rows, as the migrations left them.
_filled: dict[str, int] = {}
_empty_all = TransactionTestCase._fixture_teardown


def tables_note() -> None:
    """Remember what the migrations filled."""
    with transaction.atomic():
        _filled.update(_counts())


def tables_analyze() -> None:
    """Call after inserting many rows. Autovacuum does not see them, and a join planned for no rows can take hours."""
    with connection.cursor() as cursor:
        cursor.execute("ANALYZE")


def table_names() -> list[str]:
    with connection.cursor() as cursor:
        cursor.execute(_TABLES)
        return [name for (name,) in cursor.fetchall()]


def _counts() -> dict[str, int]:
    """Return the tables that hold rows, when nobody writes any more: those rows would be the next test's."""
    names = table_names()
    if not names:  # of the tests of this run none has a database
        return {}
    with connection.cursor() as cursor:
        cursor.execute(f"LOCK TABLE {', '.join(names)} IN EXCLUSIVE MODE")
        cursor.execute(" UNION ALL ".join(f"SELECT '{name}', count(*) FROM {name}" for name in names))
        return {name: count for name, count in cursor.fetchall() if count}


def _empty(case: TransactionTestCase) -> None:
    with transaction.atomic():
        counts = _counts()
        is_as_migrated = _filled.items() <= counts.items()
        if is_as_migrated and (held := counts.keys() - _filled.keys()):
            with connection.cursor() as cursor:
                cursor.execute("SET LOCAL session_replication_role = replica")  # rows may go in any order
                cursor.execute("; ".join(f"DELETE FROM {name}" for name in sorted(held)))
    if not is_as_migrated:
        _empty_all(case)


def empty_patiently(case: TransactionTestCase) -> None:
    """Empty the tables once more when a worker was just reading: of two that wait for each other Postgres ends one."""
    try:
        _empty(case)
    except (OperationalError, CommandError):
        _empty(case)

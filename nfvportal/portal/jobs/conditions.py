"""Evaluates the conditions of periodic tasks (``Periodic.when``), all that are due in one prepared statement."""

import logging
import secrets
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from pkgutil import resolve_name
from typing import Any, Final

from django.core.exceptions import EmptyResultSet
from django.db import connection
from django.db.models import DateTimeField
from django.db.models.expressions import RawSQL
from django.utils import timezone

from nfvportal.plugins import Periodic
from nfvportal.portal.base.work import Work
from nfvportal.portal.jobs.each import failure_alarms

logger = logging.getLogger(__name__)

# A task also finds what becomes due while its message is on the way.
LOOK_AHEAD: Final = timedelta(seconds=1)
# A plan is made once, perhaps for empty tables, so it must use an index wherever there is one. The lock timeout is
# below PostgreSQL's deadlock timeout: in a deadlock with a migration, this session gives way.
SESSION_SETTINGS: Final = """
    SET plan_cache_mode = force_generic_plan; SET enable_seqscan = off; SET jit = off; SET lock_timeout = '200ms'
"""


@dataclass(frozen=True, slots=True)
class _Condition:
    sql: str
    params: Sequence[Any] = ()
    functions: Sequence[Callable[[], bool]] = ()


class Conditions:
    """The compiled conditions of a schedule. It changes the settings of its thread's database session."""

    def __init__(self, schedule: Iterable[Periodic]) -> None:
        self._conditions: dict[str, _Condition] = {}
        self._statements: dict[tuple[str, ...], str] = {}
        for row in schedule:
            try:
                self._conditions[row.task] = _compile(row)
            except Exception:  # a plugin's code may raise anything
                logger.exception("the condition of %s is invalid, so the task is always sent", row.task)
                self._conditions[row.task] = _Condition("true")

    def idle(self, tasks: Sequence[str]) -> set[str]:
        """Return those of the tasks that have no work. After an error, the next call uses a new session."""
        try:
            with connection.cursor() as cursor:
                cursor.execute(f"EXECUTE {self._statement(tuple(tasks))}(%s)", [timezone.now() + LOOK_AHEAD])
                results = cursor.fetchone()
            return {
                task
                for task, has_rows in zip(tasks, results, strict=True)
                if not has_rows and not any(function() for function in self._conditions[task].functions)
            }
        except Exception:
            self._statements.clear()
            connection.close()
            raise

    def _statement(self, tasks: tuple[str, ...]) -> str:
        """Return the name of a prepared statement with one column per task."""
        if tasks not in self._statements:
            name = f"conditions_{secrets.token_hex(8)}"
            columns = ", ".join(self._conditions[task].sql for task in tasks)
            params = [param for task in tasks for param in self._conditions[task].params]
            with connection.cursor() as cursor:
                cursor.execute(SESSION_SETTINGS)
                cursor.execute(f"PREPARE {name}(timestamptz) AS SELECT {columns}", params)
            self._statements[tasks] = name
        return self._statements[tasks]


def _compile(row: Periodic) -> _Condition:
    work: Work = resolve_name(row.when)(RawSQL("$1", [], output_field=DateTimeField()))
    terms, functions = [], []
    params: list[Any] = []
    # Only another run clears the alarm of a failed one, even if the row that failed is gone.
    for part in (*work, failure_alarms(row.task)):
        if callable(part):
            functions.append(part)
            continue
        with suppress(EmptyResultSet):
            sql, values = part.query.exists().sql_with_params()
            terms.append(f"EXISTS ({sql})")
            params.extend(values)
    return _Condition(" OR ".join(terms), params, functions)

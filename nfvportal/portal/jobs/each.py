"""One row's error is nobody else's: what repeats for many rows serves each of them by itself."""

import logging
from collections.abc import Callable, Iterable
from typing import Final, TypeVar

from django.db.models import QuerySet
from prometheus_client import Counter

from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_clear, alarm_report

logger = logging.getLogger(__name__)
FAILED = Counter("nfvportal_rows_failed", "Objects that a periodic task failed to process", ["task"])
SHOWN: Final = 3
Row = TypeVar("Row")
Result = TypeVar("Result")


def for_each(
    rows: Iterable[Row], do: Callable[[Row], Result], *, task: str, name: Callable[[Row], str] = str
) -> list[Result]:
    """Do something for each row; return what came of those that did not fail.

    A failure is logged with its row and counted; an alarm tells of them until a later run serves all.

    Args:
        do: keeps its own transaction, so that a row is served wholly or not at all.
        task: what runs, by its name in the schedule.
        name: what people call a row.
    """
    results: list[Result] = []
    faults: list[str] = []
    for row in rows:
        try:
            results.append(do(row))
        except Exception as error:
            FAILED.labels(task).inc()
            logger.warning("%s failed for %s", task, name(row), exc_info=True)
            faults.append(f"{name(row)}: {str(error) or type(error).__name__}"[:150])
    key = f"task:{task}"
    if faults:
        more = f" and {len(faults) - SHOWN} more" if len(faults) > SHOWN else ""
        words = (
            f"Failed for {'; '.join(faults[:SHOWN])}{more}. Other objects were processed. See the worker log."
        )
        alarm_report(kind="jobs.rows_failed", key=key, subject=task, words=words)
    else:
        alarm_clear(kind="jobs.rows_failed", key=key)
    return results


def failure_alarms(task: str) -> QuerySet[Alarm]:
    """Return the alarm that the task's next run without a failure would clear."""
    return Alarm.objects.filter(kind="jobs.rows_failed", key=f"task:{task}", lasts=True)

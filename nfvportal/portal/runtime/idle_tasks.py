"""Finds the periodic tasks that the scheduler may skip, without letting a slow database delay the schedule."""

import logging
from collections.abc import Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import TYPE_CHECKING, Final

from django.apps import apps
from django.conf import settings
from django.db import connections

from nfvportal.plugins import Periodic

if TYPE_CHECKING:
    from nfvportal.portal.jobs.conditions import Conditions

logger = logging.getLogger(__name__)
TIMEOUT_S: Final = 0.2


class IdleTasks:
    """Evaluates conditions in a thread, which loads the models when it first needs them."""

    def __init__(self, schedule: Iterable[Periodic]) -> None:
        self._rows = {row.task: row for row in schedule if row.when}
        self._thread = ThreadPoolExecutor(1, "conditions")
        self._evaluation: Future[set[str]] | None = None
        self._conditions: Conditions | None = None
        self._is_failing = False

    def among(self, tasks: Iterable[str]) -> set[str]:
        """Return the tasks that certainly have no work; none after an error or a timeout."""
        conditional = [task for task in tasks if task in self._rows]
        is_busy = self._evaluation is not None and not self._evaluation.done()
        if is_busy or not conditional:
            return set()
        self._evaluation = self._thread.submit(self._evaluate, conditional)
        try:
            return self._evaluation.result(TIMEOUT_S)
        except TimeoutError:
            return set()

    def close(self) -> None:
        """Close the thread's database connection, without waiting for it."""
        if self._evaluation is not None:
            self._thread.submit(connections.close_all)

    def _evaluate(self, tasks: Sequence[str]) -> set[str]:
        try:
            idle = self._loaded().idle(tasks)
        except Exception as error:  # a plugin's code may raise anything
            if not self._is_failing:
                logger.warning("could not evaluate conditions, so all due tasks are sent: %r", error)
            self._is_failing = True
            return set()
        self._is_failing = False
        return idle

    def _loaded(self) -> "Conditions":
        if self._conditions is None:
            apps.populate(settings.INSTALLED_APPS)
            from nfvportal.portal.jobs.conditions import Conditions

            self._conditions = Conditions(self._rows.values())
        return self._conditions

"""Passes desired states to the roles, and carries out the rollbacks that ``rollback.Trial`` decides on."""

import logging
import time
from collections.abc import Awaitable, Callable, Collection
from pathlib import Path
from typing import Any

from nfvportal.agent.desired import Desired
from nfvportal.agent.files import read_json, replace_json
from nfvportal.agent.role_host import Applied
from nfvportal.agent.rollback import Trial
from nfvportal.common.errors import InvalidInputError

logger = logging.getLogger(__name__)


class ChangeGuard:
    """The trials of one agent.

    Args:
        file: keeps them across restarts. It holds secrets.
        roles: those whose changes are rolled back.
        apply: gives a role a desired state; ``applied`` must be called with the outcome.
        report: sends an outcome to the portal.
    """

    def __init__(
        self,
        file: Path,
        roles: Collection[str],
        apply: Callable[[str, Desired], None],
        report: Callable[[Applied], None],
    ) -> None:
        self._file, self._roles, self._apply, self._report = file, roles, apply, report
        self._trials: dict[str, Trial] = {}
        self._saved: dict[str, Any] = {}

    def restore(self, desired: dict[str, Desired]) -> None:
        """Continue the trials of an earlier process."""
        try:
            self._saved = read_json(self._file, {})
            for role in self._saved.keys() & desired.keys() & set(self._roles) - self._trials.keys():
                row = self._saved[role]
                good = Desired(row["revision"], row["spec"])
                self._trials[role] = Trial(
                    good, desired[role], time.monotonic(), row["state"], row["cut_count"]
                )
        except (InvalidInputError, AttributeError, KeyError, TypeError) as error:
            logger.error("could not read %s, so the last change cannot be rolled back: %r", self._file, error)

    def want(self, role: str, desired: Desired, previous: Desired | None) -> None:
        """Apply a desired state, unless it was rolled back. Removing a role is final."""
        now_s = time.monotonic()
        trial = self._trials.pop(role, None) or Trial(previous or Desired(0, None), desired, now_s)
        if role in self._roles and desired.spec not in (None, trial.good.spec):
            trial.want(desired, now_s)
            self._trials[role] = trial
            desired = trial.effective
        self._save()
        self._apply(role, desired)

    def retry(self) -> None:
        """Apply all rejected changes again."""
        self._advance(lambda trial: trial.retry(time.monotonic()))

    def applied(self, outcome: Applied) -> None:
        """Report a role's outcome, or the rollback in its place."""
        trial = self._trials.get(outcome.role)
        if trial:
            trial.applied(outcome.revision, time.monotonic())
        if trial and trial.state == "rejected":
            outcome = Applied(outcome.role, trial.wanted.revision, ok=False, error=trial.reason)
        self._report(outcome)

    def connected(self) -> None:
        """Call when the portal accepts the agent, and regularly while it stays connected."""
        self._advance(lambda trial: trial.connected(time.monotonic()))

    def disconnected(self, responded_s: float) -> None:
        """Call regularly while there is no connection."""
        self._advance(lambda trial: trial.disconnected(time.monotonic(), responded_s))

    async def confirm(self, can_connect: Callable[[], Awaitable[bool]]) -> None:
        """End the trials that are due, if a new connection works: a firewall may spare the established one."""
        due = {role: trial for role, trial in self._trials.items() if trial.is_due(time.monotonic())}
        if due and await can_connect():
            for role in (role for role, trial in due.items() if self._trials.get(role) is trial):
                due[role].confirm()
                self.want(role, due[role].wanted, None)

    def _advance(self, step: Callable[[Trial], None]) -> None:
        for role, trial in self._trials.items():
            before = trial.state
            step(trial)
            if trial.state != before:
                logger.warning("revision %d of %s: %s", trial.wanted.revision, role, trial.state)
                self._save()
                self._apply(role, trial.effective)

    def _save(self) -> None:
        rows = {
            role: {
                "revision": one.good.revision,
                "spec": one.good.spec,
                "state": one.state,
                "cut_count": one.cut_count,
            }
            for role, one in self._trials.items()
        }
        if rows != self._saved:
            try:
                replace_json(self._file, rows)
                self._saved = rows
            except OSError as error:
                logger.error("could not save the state to roll back to: %s", error)

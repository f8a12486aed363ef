"""Makes the database match a bundle, within the caller's transaction."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from django.db import IntegrityError, connection

from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.base.django_apps import disabled_app_conflict
from nfvportal.portal.config.bundle import Bundle
from nfvportal.portal.config.entries import entries_check
from nfvportal.portal.config.outcome import ConfigError, Outcome, Problem
from nfvportal.portal.config.pruning import Pruner
from nfvportal.portal.config.references import Resolver
from nfvportal.portal.config.saving import REJECTIONS, Saver, causes_of
from nfvportal.portal.config.section import Actor, Key, Section, section_named
from nfvportal.portal.web.rest.related import MISSING

MAX_PASSES: Final = 8
_ACTIONS: Final = ("create", "update", "delete")


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """How to apply a bundle; ``services.config_apply`` describes the fields."""

    is_dry_run: bool
    prune: bool = False
    prune_only: Mapping[str, Collection[Key]] | None = None
    force: bool = False
    progress: Callable[[int, int], None] | None = None


def sections_for(actor: AnyUser) -> list[Section]:
    """Return new instances of all sections, in the order in which they are applied."""
    return [section_named(name, actor) for name in registry().config_sections]


class Run:
    """One diff or apply.

    Each pass tries the pending deletions, last section first, and then the pending saves. What fails is tried again
    while a pass makes progress. So a new object can take over a unique value from a pruned one, and an object is pruned
    once its users have moved away. Implied objects are pruned after the saves, which may have taken them over.
    """

    def __init__(self, bundle: Bundle, actor: Actor, options: Options) -> None:
        self._bundle, self._options = bundle, options
        self._sections = sections_for(actor)
        self._resolver, self._outcome = Resolver(bundle), Outcome()
        self._problems = list(bundle.problems)
        self._savers: list[Saver] = []
        self._pruners: list[Pruner] = []
        self._total = 0

    def execute(self) -> Outcome:
        """Write all changes and return them. The caller must roll back after an error.

        Raises:
            ConfigError: lists every problem that was found.
        """
        self._plan()
        first = [each for each in reversed(self._pruners) if not each.section.is_implied]
        last = [each for each in reversed(self._pruners) if each.section.is_implied]
        workers: list[Pruner | Saver] = [*first, *self._savers, *last]
        self._total = pending = self._pending()
        for _ in range(MAX_PASSES):
            for worker in workers:
                self._guarded(worker.section, partial(worker.run, self._step))
            pending, before = self._pending(), pending
            if pending in (0, before):
                break
        # A deletion may be blocked only because a save failed.
        failed = [problem for saver in self._savers for problem in saver.problems]
        self._problems += failed or [problem for pruner in self._pruners for problem in pruner.problems]
        if not self._problems:
            self._check()
        if self._problems:
            raise ConfigError(_root_causes(self._problems))
        return self._finished()

    def _plan(self) -> None:
        listed: dict[str, Collection[Key]] = {}
        for section in self._sections:
            if section.name in self._bundle.sections:
                entries, problems = entries_check(section, self._bundle.sections[section.name])
                listed[section.name] = entries.keys()
                self._problems += problems
                self._savers.append(Saver(section, entries, self._resolver, self._outcome))
        if self._problems:  # the keys are incomplete, so nothing can be said about pruning
            return
        only = self._options.prune_only
        for section in self._sections:
            if only is not None and only.get(section.name):
                scope = {tuple(key) for key in only[section.name]}
            elif only is None and self._options.prune and section.name in listed:
                scope = None
            else:
                continue
            pruner = Pruner(section, listed.get(section.name, ()), scope, self._sections, self._outcome)
            self._pruners.append(pruner)
            if not self._options.force and (warning := pruner.mass_deletion()):
                section.warnings.append(warning)
                if not self._options.is_dry_run:
                    self._problems.append(Problem(section=section.name, message=warning))
        if self._problems:
            raise ConfigError(self._problems)

    def _guarded(self, section: Section, work: Callable[[], None]) -> None:
        """Run work whose failure concerns a whole section, and ends the run."""
        try:
            work()
        except REJECTIONS as error:
            found = [
                Problem(section=section.name, field=field, message=self._resolver.scrubbed(message))
                for field, message in causes_of(error)
            ]
            raise ConfigError([*self._problems, *found]) from error

    def _check(self) -> None:
        changed = {change.section for change in self._outcome.changes}
        for section in self._sections:
            if section.name in changed:
                self._guarded(section, section.check)
        if self._outcome.counts()["deleted"]:
            try:  # foreign keys are otherwise checked at the commit, which a diff never reaches
                connection.check_constraints()
            except IntegrityError as error:
                if not (conflict := disabled_app_conflict(error)):
                    raise
                self._problems.append(Problem(message=conflict))

    def _finished(self) -> Outcome:
        outcome, order = self._outcome, {section.name: at for at, section in enumerate(self._sections)}
        outcome.changes.sort(
            key=lambda change: (order[change.section], _ACTIONS.index(change.action), change.key)
        )
        for section in self._sections:
            outcome.warnings += [f"{section.name}: {text}" for text in dict.fromkeys(section.warnings)]
        if kept := sorted(self._resolver.kept):
            names = ", ".join(kept[:5]) + (f" and {len(kept) - 5} more" if len(kept) > 5 else "")
            outcome.warnings.append(f"no value was given for {names}; the stored secrets are kept")
        return outcome

    def _pending(self) -> int:
        return sum(len(saver.pending) for saver in self._savers) + sum(
            len(each.pending) for each in self._pruners
        )

    def _step(self) -> None:
        if self._options.progress is not None:
            self._options.progress(self._total - self._pending(), self._total)


def _root_causes(problems: Sequence[Problem]) -> list[Problem]:
    """Return problems in file order, without the references that failed only because their target was rejected."""
    sections_of: dict[str, set[str]] = {}
    for problem in problems:
        sections_of.setdefault(problem.name, set()).add(problem.section)

    def is_consequence(problem: Problem) -> bool:
        target = problem.message.rpartition(" ")[2]
        return problem.message.startswith(MISSING) and bool(
            sections_of.get(target, set()) - {problem.section}
        )

    causes = [problem for problem in problems if not is_consequence(problem)] or list(problems)
    return sorted(causes, key=lambda problem: (problem.file, problem.line or 0))

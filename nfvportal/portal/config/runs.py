"""Diffs and applies on behalf of a web request: small ones at once, the others as a job."""

from collections.abc import Callable, Sequence
from dataclasses import asdict
from typing import Any, Final

from django.contrib.auth.models import User
from django.db import transaction
from django.db.models import QuerySet

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role, has_role
from nfvportal.portal.config.bundle import Bundle, bundle_read, printable
from nfvportal.portal.config.models import ConfigRun, RunAction
from nfvportal.portal.config.outcome import ConfigError
from nfvportal.portal.config.section import Actor
from nfvportal.portal.config.services import config_apply, config_try_lock
from nfvportal.portal.jobs.models import JobState
from nfvportal.portal.jobs.runner import JobHandle
from nfvportal.portal.jobs.services import job_start

# About 200 objects, which take a few seconds.
INLINE_MAX_CHARS: Final = 16_000


def run_list() -> QuerySet[ConfigRun]:
    """Return the runs, newest first, without their files."""
    return ConfigRun.objects.select_related("job").defer("files").order_by("-pk")


def run_state(run: ConfigRun) -> str:
    """Return a value of ``JobState``."""
    if run.outcome is not None:
        return JobState.SUCCEEDED
    return JobState.FAILED if run.error or run.job is None else run.job.state


def run_data(run: ConfigRun) -> dict[str, Any]:
    """Return a run as REST and the page show it."""
    state, job = run_state(run), run.job
    return {
        "id": run.pk,
        "action": run.action,
        "state": state,
        "progress_ratio": job.progress_ratio if job and state != JobState.SUCCEEDED else 1.0,
        "job": str(job.pk) if job else None,
        "result": run.outcome,
        "error": run.error or (job.error if job and state == JobState.FAILED else ""),
        "errors": run.problems,
        "skipped": run.skipped,
    }


def run_start(
    *,
    action: RunAction,
    files: Sequence[Sequence[str]],
    user: User,
    prune: bool = False,
    force: bool = False,
    digest: str = "",
    keeps_files: bool = False,
) -> ConfigRun:
    """Run a diff or an apply, or start its job. A rejected document is the run's result, not an exception.

    Args:
        files: (name, text) pairs.
        keeps_files: store the files after a successful diff, for ``run_confirm``.
    """
    files = [(printable(name), text) for name, text in files]
    with transaction.atomic():
        run = ConfigRun.objects.create(
            action=action,
            source=", ".join(name for name, _ in files)[:200],
            files=files,
            keeps_files=keeps_files,
            prune=prune,
            force=force,
            digest=digest,
            created_by=user.get_username(),
        )
        # Even a short document can prune thousands of objects.
        if not prune and sum(len(text) for _, text in files) <= INLINE_MAX_CHARS and config_try_lock():
            run_execute(run, user, None)
        else:
            run.job = job_start(kind=f"config.{action}", params={"run": run.pk}, user=user)
            run.save(update_fields=["job"])
    return run


def run_confirm(*, run_id: int, user: User, force: bool) -> ConfigRun:
    """Apply the files of a preview, once, provided that the changes are still those that it showed.

    Raises:
        InvalidInputError: the run is not a successful preview, or has been applied already.
    """
    with transaction.atomic():
        run = ConfigRun.objects.select_for_update().filter(pk=run_id, keeps_files=True).first()
        if run is None or run.outcome is None:
            raise InvalidInputError("", "This preview cannot be applied any more. Upload the files again.")
        ConfigRun.objects.filter(pk=run_id).update(files=None, keeps_files=False)
        digest = run.outcome["digest"]
        return run_start(
            action=RunAction.APPLY, files=run.files, user=user, prune=run.prune, force=force, digest=digest
        )


def run_job(job: JobHandle) -> dict[str, Any]:
    """The jobs ``config.diff`` and ``config.apply``. The result commits with the changes, so a rerun is safe."""

    def progress(done: int, total: int) -> None:
        job.checkpoint()
        job.progress(done / max(total, 1), f"{done} of {total} objects" if done else "waiting")

    run = run_of(job)
    if run.outcome is None and not run.error:
        user = job_administrator(job)
        job.progress(0, "reading the files")
        run_execute(run, user, progress)
    return job_result(job, run)


def run_of(job: JobHandle) -> ConfigRun:
    """Return the run of a job.

    Raises:
        InvalidInputError: it has expired.
    """
    run = ConfigRun.objects.filter(pk=job.params["run"]).first()
    if run is None:
        raise InvalidInputError("", "the request has expired")
    return run


def job_administrator(job: JobHandle) -> User:
    """Return the user who started a job.

    Raises:
        InvalidInputError: that user has lost the role since.
    """
    if job.user is None or not has_role(job.user, Role.ADMIN):
        raise InvalidInputError("", "the user who started this job is no longer an administrator")
    return job.user


def job_result(job: JobHandle, run: ConfigRun) -> dict[str, Any]:
    """Return the result of a job whose run has finished.

    Raises:
        InvalidInputError: the run failed.
    """
    if run.outcome is None:
        raise InvalidInputError("", f"{run.error}; see {run.get_absolute_url()}")
    counts = {name: run.outcome[name] for name in ("created", "updated", "deleted", "unchanged")}
    if run.skipped:
        counts["skipped"] = len(run.skipped)
    job.progress(1, ", ".join(f"{count} {name}" for name, count in counts.items()))
    return {**counts, "links": [{"label": "Changes", "url": run.get_absolute_url()}]}


def run_execute(
    run: ConfigRun, actor: Actor, progress: Callable[[int, int], None] | None, bundle: Bundle | None = None
) -> None:
    """Diff or apply a bundle, by default the run's files, and store the result in the same transaction."""
    with transaction.atomic():
        try:
            run.outcome = config_apply(
                bundle or bundle_read(run.files),
                actor=actor,
                prune=run.prune,
                force=run.force,
                source=run.source,
                digest=run.digest,
                progress=progress,
                is_dry_run=run.action == RunAction.DIFF,
            ).data()
        except ConfigError as error:
            run.error, run.problems = error.summary, [asdict(problem) for problem in error.problems]
        run.keeps_files = run.keeps_files and bool(run.outcome and run.outcome["changes"])
        if not run.keeps_files:
            run.files = None
        run.save(
            update_fields=[
                "outcome",
                "error",
                "problems",
                "keeps_files",
                *([] if run.keeps_files else ["files"]),
            ]
        )

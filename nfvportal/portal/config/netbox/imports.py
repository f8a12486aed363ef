"""Imports of a source: its document, and the job that previews or applies it as a configuration run."""

import json
from collections.abc import Callable
from dataclasses import fields
from typing import Any, Final

from django.contrib.auth.models import User
from django.db import transaction

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.config.bundle import bundle_of, printable
from nfvportal.portal.config.models import ConfigRun, RunAction
from nfvportal.portal.config.netbox.client import Client
from nfvportal.portal.config.netbox.mapping import Mapped, Scope, snapshot_map
from nfvportal.portal.config.netbox.models import Source
from nfvportal.portal.config.netbox.reading import Progress, snapshot_read
from nfvportal.portal.config.runs import job_administrator, job_result, run_execute, run_of
from nfvportal.portal.config.section import SystemActor
from nfvportal.portal.jobs.runner import JobHandle
from nfvportal.portal.jobs.services import job_start

SCHEDULE: Final = "NetBox schedule"  # the actor of scheduled imports
READING_SHARE: Final = 0.5  # of a job's progress bar


def source_read(source: Source, progress: Progress, checkpoint: Callable[[], None] = lambda: None) -> Mapped:
    """Read NetBox and return its objects as a document. Call it outside a transaction.

    Raises:
        NetBoxError: names the cause.
    """
    scope = Scope(**{field.name: getattr(source, field.name) for field in fields(Scope)})
    client = Client(source.url, source.token, source.ca_certificate, checkpoint)
    mapped = snapshot_map(snapshot_read(client, scope, progress), scope)
    skipped = [{name: printable(text) for name, text in each.items()} for each in mapped.skipped]
    return Mapped(mapped.document, skipped)


def import_start(
    *, source: Source, action: RunAction, user: User | None, keeps_files: bool = False
) -> ConfigRun:
    """Start the job of a preview or an apply.

    Args:
        user: ``None`` for a scheduled import.
        keeps_files: store the document of a preview, for ``run_confirm``.
    """
    with transaction.atomic():
        run = ConfigRun.objects.create(
            action=action,
            source=f"NetBox {source.name}",
            keeps_files=keeps_files,
            created_by=user.get_username() if user else SCHEDULE,
        )
        params = {"run": run.pk, "source": source.pk, "is_scheduled": user is None}
        # The audit log cannot be pruned, so a schedule leaves only its changes there.
        run.job = job_start(kind="netbox.import", params=params, user=user, is_audited=user is not None)
        run.save(update_fields=["job"])
    return run


def import_job(job: JobHandle) -> dict[str, Any]:
    """The job ``netbox.import``. The result commits with the changes, so a rerun is safe."""
    run = run_of(job)
    if run.outcome is None and not run.error:
        try:
            _import(job, run)
        except InvalidInputError as error:
            run.error = str(error)
            run.save(update_fields=["error"])
    return job_result(job, run)


def _import(job: JobHandle, run: ConfigRun) -> None:
    def reading(ratio: float, what: str) -> None:
        job.progress(READING_SHARE * ratio, f"reading {what}")

    def saving(done: int, total: int) -> None:
        job.checkpoint()
        ratio = READING_SHARE + (1 - READING_SHARE) * done / max(total, 1)
        job.progress(ratio, f"{done} of {total} objects" if done else "waiting")

    actor = SystemActor(SCHEDULE) if job.params["is_scheduled"] else job_administrator(job)
    source = Source.objects.filter(pk=job.params["source"]).first()
    if source is None:
        raise InvalidInputError("", "the NetBox source was deleted")
    mapped = source_read(source, reading, job.checkpoint)
    run.skipped = mapped.skipped
    run.files = [(run.source, json.dumps(mapped.document, ensure_ascii=False))] if run.keeps_files else None
    run.save(update_fields=["skipped", "files"])
    run_execute(run, actor, saving, bundle_of(mapped.document))

"""The job ``inventory.import_csv``."""

import base64
from dataclasses import asdict
from typing import Any

from django.contrib.auth.models import User

from nfvportal.common.inputs.tables import TableContent
from nfvportal.portal.inventory.tables.csv_exchange import table_import
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import JobHandle
from nfvportal.portal.jobs.services import job_start


def import_start(*, table: str, content: TableContent, source: str, is_dry_run: bool, user: User) -> Job:
    """Start an import. The file travels in the job's parameters, so a worker on any host can read it."""
    file = {"text": content} if isinstance(content, str) else {"workbook": base64.b64encode(content).decode()}
    params = {"table": table, **file, "dry_run": is_dry_run, **({"source": source} if source else {})}
    return job_start(kind="inventory.import_csv", params=params, user=user)


def run(job: JobHandle) -> dict[str, Any]:
    """Import the file of ``import_start``. Importing it twice changes nothing more."""

    def progress(done: int, total: int) -> None:
        job.checkpoint()
        job.progress(done / (total + 1), f"row {done:,} of {total:,}")

    job.progress(0.0, "reading")
    is_dry_run = bool(job.params["dry_run"])
    outcome = table_import(
        table=job.params["table"],
        text=base64.b64decode(job.params["workbook"]) if "workbook" in job.params else job.params["text"],
        source=job.params.get("source", ""),
        actor=job.user,
        is_dry_run=is_dry_run,
        progress=progress,
    )
    job.progress(1.0, f"{'Dry run: ' if is_dry_run else ''}{outcome}")
    return {**asdict(outcome), "dry_run": is_dry_run}

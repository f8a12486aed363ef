"""The job ``wan.import_branches``: many new branches, all or none."""

import json
from collections.abc import Mapping, Sequence
from typing import Any, Final

from django.contrib.auth.models import User
from django.template.defaultfilters import pluralize

from apps.wan.pairs.portal.branch_table import BranchSerializer
from apps.wan.pairs.portal.branches import branches_create
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.inventory.bulk import bulk_changes
from nfvportal.portal.inventory.tables.table_cells import validated
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import JobHandle
from nfvportal.portal.jobs.services import job_start

KIND: Final = "wan.import_branches"
NEXT_STEPS: Final = (
    {"label": "Get enrolment commands", "url": "/devices/enrolment/"},
    {"label": "Show site pairs", "url": "/wan/"},
)


def branch_import_start(*, bodies: Sequence[Mapping[str, Any]], user: User, lines: Sequence[int] = ()) -> Job:
    """Start the job for branches in the shape of ``POST /api/v1/wan/branches/``."""
    # As text, because only text is shortened in the job's progress messages.
    params = {"count": len(bodies), "branches": json.dumps(bodies), "lines": json.dumps(lines)}
    return job_start(kind=KIND, params=params, user=user)


def run(job: JobHandle) -> dict[str, Any]:
    """Add the branches. Their gateways get no enrolment codes: a job's result is stored, and every viewer reads it."""
    count = job.params["count"]
    # A worker may have died between the commit and the end of the job.
    if job.attempt == 1 or not AuditEntry.objects.filter(action=KIND, subject=job.id).exists():
        try:
            _import(job)
        except InvalidInputError:
            job.progress(0.0, "Nothing was added")
            raise
    job.progress(1.0, f"Added {count:,} branch{pluralize(count, 'es')}")
    return {"created": count, "links": list(NEXT_STEPS)}


def _import(job: JobHandle) -> None:
    job.progress(0.0, "Validating")
    serializer = BranchSerializer()
    branches = [validated(serializer, body) for body in json.loads(job.params["branches"])]
    lines = json.loads(job.params.get("lines", "[]"))
    with bulk_changes():
        done = 0
        for pairs in branches_create(branches=branches, actor=job.user, lines=lines):
            done += len(pairs)
            job.progress(done / (len(branches) + 1), f"Adding branches: {done:,} of {len(branches):,}")
            job.checkpoint()
        audit_record(
            actor=job.user, action=KIND, subject=job.id, before=None, after={"created": len(branches)}
        )

"""Celery tasks of jobs."""

from celery import shared_task
from django.db.models import Expression

from nfvportal.portal.base.work import Work
from nfvportal.portal.jobs.models import Job, JobState
from nfvportal.portal.jobs.retention import tables_retain
from nfvportal.portal.jobs.runner import run_job
from nfvportal.portal.jobs.services import jobs_sweep


@shared_task(name="jobs.run")
def run(job_id: str) -> None:
    """Run one job; does nothing when another worker has it."""
    run_job(job_id)


@shared_task(name="jobs.sweep")
def sweep() -> int:
    """Enqueue again what a dead worker or broker left behind."""
    return jobs_sweep()


def sweep_work(_now: Expression) -> Work:
    """Unfinished jobs."""
    return [Job.objects.filter(state__in=[JobState.QUEUED, JobState.RUNNING])]


@shared_task(name="jobs.retention")
def retention() -> int:
    """Keep every table within its retention rule."""
    return tables_retain()

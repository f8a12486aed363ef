"""Pages of jobs: list and detail, both kept fresh by the live stream."""

from uuid import UUID

from django.db.models import Case, F, Value, When
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render

from nfvportal.portal.accounts.access import Role, has_role, role_required
from nfvportal.portal.jobs.kinds import JOB_KINDS
from nfvportal.portal.jobs.models import JobState
from nfvportal.portal.jobs.selectors import job_data, job_list
from nfvportal.portal.web.pages.durations import duration_text
from nfvportal.portal.web.pages.listing import Choice, Column, listing_of

COLUMNS = (
    Column("Job", "job", "title"),
    Column("State", "state", "state"),
    Column("Started by", "user", "created_by__username"),
    Column("Created", "created", "created_at"),
    Column("Duration", "duration", "duration", is_number=True),
    Column("Result"),
)


@role_required(Role.VIEWER)
def index(request: HttpRequest) -> HttpResponse:
    """List the jobs, newest first."""
    titles = (When(kind=name, then=Value(kind.title)) for name, kind in JOB_KINDS.items())
    jobs = job_list().annotate(
        title=Case(*titles, default="kind"), duration=F("finished_at") - F("started_at")
    )
    subjects = sorted({f"params__{kind.about}" for kind in JOB_KINDS.values() if kind.about})
    listing = listing_of(
        request,
        jobs,
        COLUMNS,
        find_in=["title", "kind", "message", "error", "created_by__username", *subjects],
        choices=[
            Choice("State", "state", "state", {state.value: state.name.capitalize() for state in JobState})
        ],
    )
    rows = [(job_data(job), duration_text(job.duration)) for job in listing.page]
    return render(request, "jobs/index.html", {"listing": listing, "rows": rows})


@role_required(Role.VIEWER)
def detail(request: HttpRequest, job_id: UUID) -> HttpResponse:
    """Show one job."""
    job = job_data(get_object_or_404(job_list(), pk=job_id))
    return render(
        request, "jobs/detail.html", {"job": job, "can_operate": has_role(request.user, Role.OPERATOR)}
    )

"""The list of jobs."""

from datetime import timedelta

import pytest
from django.utils import timezone

from nfvportal.portal.jobs.models import Job
from tests.support.people import session_client

pytestmark = pytest.mark.django_db


def test_jobs_are_paged_filtered_and_sorted() -> None:
    now, client = timezone.now(), session_client("operator")
    Job.objects.bulk_create(
        Job(kind="lab.fault", state="succeeded", started_at=now - timedelta(seconds=number), finished_at=now)
        for number in range(60)
    )
    running = Job.objects.create(kind="inventory.import_csv", state="running", started_at=now)

    def jobs(query: str) -> list[Job]:
        return list(client.get(f"/jobs/?{query}").context["listing"].page)

    assert (len(jobs("")), len(jobs("page=2"))) == (50, 11)
    assert jobs("state=running") == jobs("find=inventory+import") == [running]
    assert jobs("state=succeeded&sort=-duration")[0].duration == timedelta(seconds=59)
    assert f"/api/v1/jobs/{running.pk}/cancel/" in client.get("/jobs/").content.decode()
    assert "/cancel/" not in session_client("viewer").get("/jobs/").content.decode()

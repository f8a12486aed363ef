"""The job that measures accuracy on a real capture, and the panel that shows it."""

import pytest
from django.core.files.uploadedfile import SimpleUploadedFile

from apps.mptcp.engine.answers.accuracy import packets_needed
from nfvportal.portal.jobs.runner import run_job
from tests.support.mptcp_scene import capture_of, whole
from tests.support.people import token_client


@pytest.mark.django_db
def test_job_measures_on_a_capture_and_the_panel_shows_it() -> None:
    client = token_client("operator", can_write=True)
    content = capture_of([segment for number in range(1, 5) for segment in whole(number, data_count=600)])
    made = client.post("/api/v1/mptcp/captures/", {"file": SimpleUploadedFile("walk.pcap", content)}).json()
    address = f"/api/v1/mptcp/captures/{made['id']}/accuracy/"
    assert client.post(address).status_code == 400, "it was not read yet"
    run_job(made["job"])
    started = client.post(address)
    assert started.status_code == 202
    run_job(started.json()["id"])
    rows = client.get(f"/api/v1/mptcp/captures/{made['id']}/").json()["report"]["accuracy"]
    assert [(row["sample"], row["width32"]) for row in rows][:2] == [(0.1, False), (0.01, False)]
    assert all(row["precision"] in (None, 1.0) for row in rows)
    assert rows[0]["unseen_ratio"] <= rows[3]["unseen_ratio"]
    panel = client.get("/api/v1/mptcp/accuracy/").json()
    assert {row["sample"]: row["packets"] for row in panel["packets_needed"]}[0.01] == packets_needed(0.01)
    assert panel["captures"][0]["rows"] == rows
    assert len(panel["seen"]["data"]) == 4

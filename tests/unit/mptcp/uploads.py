"""Uploads and analyses captures."""

from typing import Any

from django.core.files.uploadedfile import SimpleUploadedFile
from django.test import Client

from nfvportal.portal.jobs.runner import run_job

URL = "/api/v1/mptcp/captures/"
Answer = dict[str, Any]


def uploaded(client: Client, content: bytes, status: int = 202, **fields: Any) -> Answer:
    file = SimpleUploadedFile("walk.pcap", content)
    answer = client.post(URL, {"file": file, **fields})
    assert answer.status_code == status, answer.content
    return answer.json()


def read(client: Client, content: bytes, **fields: Any) -> Answer:
    """Upload, run the job, return the capture."""
    made = uploaded(client, content, **fields)
    run_job(made["job"])
    return client.get(f"{URL}{made['id']}/").json()

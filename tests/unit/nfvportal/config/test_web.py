"""The configuration over REST and on its page."""

import json

import pytest
from django.contrib.auth.models import User
from django.core.files.uploadedfile import SimpleUploadedFile
from django.db import connection

from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.config.models import ConfigRun
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from nfvportal.portal.notices.models import Recipient
from tests.support.people import session_client, token_client
from tests.unit.nfvportal.config.documents import MAIL, NETWORK, PASSWORD, apply, exported

pytestmark = pytest.mark.django_db
API = "/api/v1/config/"


@pytest.fixture
def client():
    return token_client("admin", can_write=True)


def post(client, path, text, content_type="application/yaml"):
    return client.post(API + path, text, content_type=content_type)


def finished(client, response):
    assert response.status_code == 202
    run_job(response.json()["job"])
    return client.get(response["Location"]).json()


def test_small_documents_are_answered_at_once(client):
    preview = post(client, "diff/", NETWORK).json()["result"]
    assert (preview["created"], Site.objects.count()) == (7, 0)
    assert post(client, f"apply/?digest={preview['digest']}", NETWORK).json()["result"] == preview
    assert AuditEntry.objects.get(action="config.apply").actor == User.objects.get().username
    assert client.get(API + "export/", headers={"Accept": "application/yaml"}).content.decode() == exported()
    document = client.get(API + "export/?format=json&section=sites,links").json()
    assert list(document) == ["version", "sites", "links"]
    assert post(client, "apply/", json.dumps(document), "application/json").json()["result"]["unchanged"] == 3


def test_errors_have_line_and_field(client):
    response = post(client, "apply/", "sites:\n  - name: a\n    latitude: north\n  - name: b c")
    assert response.status_code == 400
    assert [(each["line"], each["field"]) for each in response.json()["errors"]] == [
        (3, "latitude"),
        (4, "name"),
    ]
    assert post(client, "apply/?prune=perhaps", NETWORK).status_code == 400
    assert client.post(API + "apply/", {"file": SimpleUploadedFile("a.yml", b"sites: []")}).status_code == 415


def test_requests_cannot_read_the_environment_or_files_of_the_server(client, monkeypatch, tmp_path):
    monkeypatch.setenv("NOC", MAIL)
    (tmp_path / "noc").write_text(MAIL)
    for reference in ("{env: NOC}", f"{{file: {tmp_path}/noc}}"):
        response = post(client, "apply/", f"recipients: [{{name: noc, address: {reference}}}]")
        assert "the server's environment and files are not read" in response.json()["errors"][0]["message"]


@pytest.mark.slow
def test_large_document_runs_as_a_job_that_exposes_no_secret(client):
    text = f"recipients: [{{name: noc, address: {{env: NOC}}}}]\nsecrets: {{NOC: '{MAIL}'}}\n#{'x' * 20_000}"
    response = post(client, "apply/", text)
    with connection.cursor() as cursor:
        cursor.execute("SELECT files FROM config_configrun")
        stored = cursor.fetchall()
    run = finished(client, response)
    assert (run["state"], run["result"]["created"], Recipient.objects.get().address) == ("succeeded", 1, MAIL)
    assert PASSWORD not in str([stored, run, list(Job.objects.values()), list(AuditEntry.objects.values())])
    assert ConfigRun.objects.get().files is None
    Job.objects.update(state="queued")  # as if the worker had died after the commit
    run_job(run["job"])
    assert (Job.objects.get().state, Job.objects.get().result["created"]) == ("succeeded", 1)


def test_failed_job_reports_its_errors_to_administrators_only(client):
    apply(NETWORK)
    run = finished(client, post(client, "apply/?prune=true", "sites: [{name: hq}]"))
    assert (run["state"], run["errors"][0]["name"]) == ("failed", "porto")
    assert Job.objects.get().error == f"1 error, nothing was changed; see /config/runs/{run['id']}/"


def test_job_of_a_demoted_administrator_changes_nothing(client):
    response = post(client, "apply/?prune=true", NETWORK)
    User.objects.get().groups.clear()
    run_job(response.json()["job"])
    assert (Job.objects.get().state, Site.objects.count()) == ("failed", 0)


def upload(browser, text, **fields):
    files = [SimpleUploadedFile("net.yml", text.encode())]
    return browser.post("/config/", {"files": files, **fields}, follow=True)


def test_page_previews_and_then_applies_once():
    browser = session_client("admin")
    preview = upload(browser, NETWORK.replace("Headquarters", "<b>HQ</b>"))
    assert "7 to create" in preview.text
    assert "title: &lt;b&gt;HQ&lt;/b&gt;" in preview.text
    assert not Site.objects.exists()
    path = preview.request["PATH_INFO"]
    assert "7 created" in browser.post(path, follow=True).text
    assert "cannot be applied any more" in browser.post(path, follow=True).text
    assert browser.get("/config/export/").text == exported()


def test_page_does_not_prune_what_was_added_after_the_preview():
    browser = session_client("admin")
    apply("sites: [{name: a}, {name: b}]")
    path = upload(browser, "sites: [{name: a}]", prune="on").request["PATH_INFO"]
    run_job(str(Job.objects.get().pk))
    assert "1 to delete" in browser.get(path).text
    apply("sites: [{name: c}]")
    path = browser.post(path)["Location"]
    run_job(str(Job.objects.get(kind="config.apply").pk))
    assert "the changes differ from the preview" in browser.get(path).text
    assert Site.objects.count() == 3


def test_page_lists_errors_with_their_lines():
    assert "net.yml line 2" in upload(session_client("admin"), "sites:\n  - {name: a, latitude: 91}").text

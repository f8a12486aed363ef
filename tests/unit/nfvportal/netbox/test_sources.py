"""Stored sources: their configuration section, REST, page and schedule."""

from datetime import timedelta

import pytest
from django.contrib.auth.models import User
from django.db import connection
from django.db.models import F

from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.config.netbox.models import Source
from nfvportal.portal.config.netbox.schedule import schedule_sweep
from nfvportal.portal.inventory.models import Link, Site
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from tests.support.configuration import apply, assert_no_change, exported, rejected, traces
from tests.support.form_pages import FormPage
from tests.support.people import session_client, token_client
from tests.unit.nfvportal.netbox.mock import V1_TOKEN, V2_TOKEN, two_sites

pytestmark = pytest.mark.django_db
API = "/api/v1/netbox/sources/"
OTHER_URL = "http://127.0.0.1:9"


@pytest.fixture
def source(netbox):
    two_sites(netbox)
    fields = {"name": "main", "url": netbox.url, "token": {"env": "T"}, "roles": {"router": "gateway"}}
    apply({"netbox_sources": [fields], "secrets": {"T": V2_TOKEN}})
    return Source.objects.get()


def change(**fields):
    return apply({"netbox_sources": [{"name": "main", **fields}]})


def work():
    for job in Job.objects.filter(state="queued"):
        run_job(str(job.pk))


def open_alarms():
    return [alarm.words for alarm in Alarm.objects.all() if alarm.is_open]


def test_section_exports_a_reference_and_encrypts_the_token(source, netbox):
    (data,) = exported("netbox_sources")
    assert data["token"] == {"env": "SECRET_NETBOX_SOURCES__MAIN__TOKEN"}
    assert_no_change({"netbox_sources": [data]})
    with connection.cursor() as cursor:
        cursor.execute("SELECT * FROM netbox_source")
        assert V2_TOKEN not in str([cursor.fetchall(), list(AuditEntry.objects.values())])
    assert apply({"netbox_sources": []}, prune=True) == ["delete netbox_sources main"]
    apply({"netbox_sources": [data], "secrets": {data["token"]["env"]: V2_TOKEN}})
    assert (exported("netbox_sources"), netbox.requests) == ([data], [])


def test_stored_token_does_not_follow_to_another_host(source):
    moved = {**exported("netbox_sources")[0], "url": OTHER_URL}
    assert rejected({"netbox_sources": [moved]}).startswith("token: must be given again")
    client = token_client("admin", can_write=True)
    path = f"{API}{source.pk}/"
    headers = {"If-Match": client.get(path)["ETag"]}
    assert client.patch(path, {"url": OTHER_URL}, "application/json", headers=headers).status_code == 400
    assert apply({"netbox_sources": [moved], "secrets": {moved["token"]["env"]: V2_TOKEN}})


@pytest.mark.parametrize(
    "fields",
    [
        {"interval_s": 5},
        {"roles": {"a": "b"}},
        {"sites": ["New York"]},
        {"url": "n"},
        {"ca_certificate": "x"},
    ],
)
def test_invalid_fields_are_named(source, fields):
    assert rejected({"netbox_sources": [{"name": "main", **fields}]}).startswith(f"{next(iter(fields))}: ")


def test_rest(netbox):
    two_sites(netbox)
    client = token_client("admin", can_write=True)
    fields = {"name": "main", "url": netbox.url, "roles": {"router": "gateway"}}
    assert client.post(API, fields, "application/json").json()["errors"][0]["field"] == "token"
    created = client.post(API, {**fields, "token": V1_TOKEN}, "application/json")
    assert V1_TOKEN not in created.text + client.get(API).text
    for verb, sites in (("diff", 0), ("apply", 2)):
        started = client.post(f"{API}{created.json()['id']}/{verb}/")
        work()
        run = client.get(started["Location"]).json()
        assert (run["state"], run["result"]["created"], Site.objects.count()) == ("succeeded", 7, sites)
        assert [each["kind"] for each in run["skipped"]] == ["device"]
    requests = len(netbox.requests)
    Job.objects.update(state="queued")  # as if the worker had died after the commit
    work()
    assert (Job.objects.get(pk=run["job"]).result["created"], len(netbox.requests)) == (7, requests)


def test_job_of_a_demoted_administrator_reads_nothing(source, netbox):
    token_client("admin", can_write=True).post(f"{API}{source.pk}/apply/")
    User.objects.get().groups.clear()
    work()
    assert (Job.objects.get().state, netbox.requests) == ("failed", [])


def test_cancelled_job_stops_reading(source, netbox, monkeypatch):
    token_client("admin", can_write=True).post(f"{API}{source.pk}/apply/")
    monkeypatch.setattr(
        "nfvportal.portal.jobs.runner.JobHandle.is_cancelled", lambda _: len(netbox.requests) == 2
    )
    work()
    assert (Job.objects.get().state, len(netbox.requests), Site.objects.count()) == ("cancelled", 2, 0)


def test_page_applies_what_it_previewed(netbox):
    two_sites(netbox)
    browser = session_client("admin")
    form = FormPage(browser, "/config/objects/netbox_sources/add/").add_row("roles", "router", "gateway")
    assert form.values["statuses"] == ["active"]
    assert "must look like https://" in form.send(name="main", url="netbox", token=V1_TOKEN).errors
    assert V1_TOKEN not in form.page
    form.save(url=netbox.url, token=V1_TOKEN)
    page = Source.objects.get().get_absolute_url()
    FormPage(browser, page).save(statuses="active, staged")
    assert Source.objects.values_list("token", "statuses").get() == (V1_TOKEN, ["active", "staged"])
    path = browser.post(f"{page}preview/")["Location"]
    work()
    preview = browser.get(path).text
    assert "7 to create" in preview
    assert "&lt;b&gt;PDU&lt;/b&gt; at Porto" in preview
    netbox.tables["circuits/circuits"][0]["commit_rate"] = 1
    assert "7 created" in browser.post(path, follow=True).text
    browser.post(page, {"delete": ""})
    assert (Source.objects.count(), Link.objects.get().capacity_bps) == (0, 50_000_000)


def interval_passes():
    Source.objects.update(scheduled_at=F("scheduled_at") - timedelta(seconds=300))


def test_schedule_imports_once_per_interval(source):
    assert schedule_sweep() == 0
    change(interval_s=300)
    assert schedule_sweep() == 1
    interval_passes()
    assert schedule_sweep() == 0  # the first has not finished
    work()
    assert AuditEntry.objects.filter(action="config.apply").latest("pk").actor == "NetBox schedule"
    before = traces()
    assert schedule_sweep() == 1
    work()
    assert (schedule_sweep(), Site.objects.count()) == (0, 2)
    assert traces() == {**before, "Job": 2}


@pytest.mark.parametrize("remedy", ["success", "no schedule", "deletion"])
def test_failed_import_has_an_alarm(source, netbox, remedy):
    netbox.answer = lambda *_: (403, {}, {"detail": "Token expired"})
    change(interval_s=300)
    schedule_sweep()
    work()
    schedule_sweep()
    (words,) = open_alarms()
    assert "Token expired" in words
    netbox.answer = lambda *_: None
    if remedy == "deletion":
        apply({"netbox_sources": []}, prune=True)
    else:
        change(interval_s=600 if remedy == "success" else None)
    schedule_sweep()
    work()
    schedule_sweep()
    assert open_alarms() == []

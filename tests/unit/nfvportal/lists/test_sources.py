"""Lists from uploads, URLs and countries, and who may have their files."""

import gzip
import http.server
import shutil
import subprocess
import threading
from datetime import timedelta
from ipaddress import ip_network

import pytest
from django.core.files.uploadedfile import SimpleUploadedFile
from django.test import Client
from django.utils import timezone

from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.inventory.services import device_token_rotate
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from nfvportal.portal.lists.models import BlockList
from nfvportal.portal.lists.tasks import sweep
from tests.support.configuration import apply
from tests.support.devices import desired_spec
from tests.support.people import session_client

pytestmark = pytest.mark.django_db
LISTS, VERSIONS = "/api/v1/block-lists/", "/api/v1/block-list-versions/"
WRITE_COUNTRIES = """
import location, sys
writer = location.Writer()
for code, prefixes in {"AQ": ["185.1.0.0/16", "2a00:1::/32"], "DE": ["185.2.0.0/16"]}.items():
    country = writer.add_country(code)
    country.name, country.continent_code = code, "EU"
    for prefix in prefixes:
        writer.add_network(prefix).country_code = code
writer.write(sys.argv[1])
"""


@pytest.fixture
def admin():
    return session_client("admin")


def names(count):
    return "".join(f"0.0.0.0 site{number}.example\n" for number in range(count)).encode()


def add(admin, **fields):
    response = admin.post(LISTS, {"name": "ads", **fields}, content_type="application/json")
    assert response.status_code == 201, response.text
    return worked()


def worked():
    for job in Job.objects.filter(finished_at=None):
        run_job(str(job.pk))
    return BlockList.objects.get()


def entries(row):
    return gzip.decompress(row.current.content).decode().split()


@pytest.fixture
def publisher(settings):
    class Handler(http.server.BaseHTTPRequestHandler):
        content, status = names(200), 200

        def do_GET(self):
            self.send_response(self.status)
            self.send_header("Content-Length", str(len(self.content)))
            self.end_headers()
            self.wfile.write(self.content)

    settings.WEBHOOK_NETWORKS = [ip_network("127.0.0.1/32")]
    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        Handler.url = f"http://127.0.0.1:{server.server_port}/subscription-code"
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield Handler
        server.shutdown()


def next_night():
    BlockList.objects.update(fetched_at=timezone.now() - timedelta(hours=24))
    sweep()
    return worked().current.entry_count, Alarm.objects.filter(kind="lists.not_updated", lasts=True).exists()


@pytest.mark.parametrize(
    ("content", "status"),
    [(b"", 200), (b"<html>Log in\n" + names(200), 200), (names(99), 200), (names(300), 503)],
    ids=range(4),
)
def test_a_bad_download_keeps_the_previous_version_and_raises_an_alarm(admin, publisher, content, status):
    assert add(admin, url=publisher.url).current.entry_count == 200
    publisher.content, publisher.status = content, status
    assert next_night() == (200, True)
    assert "subscription-code" not in session_client("viewer").get("/lists/").text
    publisher.content, publisher.status = names(201), 200
    assert next_night() == (201, False)


def test_an_administrator_can_use_a_shrunken_version(admin, publisher):
    add(admin, url=publisher.url)
    publisher.content = names(20)
    next_night()
    newest = admin.get(VERSIONS).json()["results"][0]
    assert admin.post(f"{VERSIONS}{newest['id']}/use/").status_code == 200
    assert next_night() == (20, False)


def test_an_upload_reports_its_skipped_lines_and_a_large_one_is_refused(admin, settings):
    add(admin)

    def upload(content):
        return admin.post(VERSIONS, {"list": "ads", "file": SimpleUploadedFile("hosts.gz", content)})

    assert upload(gzip.compress("||bücher.example^\r\nit\r\n".encode("utf-16"))).status_code == 202
    assert entries(worked()) == ["xn--bcher-kva.example"]
    assert "Line 2: “it” is a public suffix" in admin.get("/lists/").text
    settings.MAX_LIST_BYTES = 1000
    assert upload(names(100)).status_code in (400, 413)
    upload(gzip.compress(names(100)))
    assert (entries(row := worked()), bool(row.error)) == (["xn--bcher-kva.example"], True)


@pytest.mark.skipif(not shutil.which("location"), reason="location is not installed")
def test_countries_come_from_the_administrator_s_database(admin, settings, tmp_path):
    settings.LOCATION_DATABASE = str(tmp_path / "countries.db")
    assert "Install the package location" in add(admin, kind="addresses", countries=["aq"]).error
    subprocess.run(["/usr/bin/python3", "-c", WRITE_COUNTRIES, settings.LOCATION_DATABASE], check=True)
    admin.post(f"{LISTS}{BlockList.objects.get().pk}/fetch/")
    assert entries(worked()) == ["185.1.0.0/16", "2a00:1::/32"]


def test_a_zone_rule_brings_a_list_to_its_gateway_alone(admin):
    row = add(admin, kind="addresses", entries="192.0.2.0/24")
    site = Site.objects.create(name="shop")
    user, other = (
        Device.objects.create(name=name, site=site, kind="gateway", roles=["wan.gateway"])
        for name in ("gw", "other")
    )
    policy = {"name": "p", "rules": ["deny list:ads to any"]}
    apply({"wan.zone_policies": [policy], "wan.lan_settings": [{"gateway": "gw", "zone_policy": "p"}]})
    apply({"block_lists": [{"name": "ads", "entries": "198.51.100.0/24"}]})
    digest = BlockList.objects.get().current.sha256
    marked_reconcile()
    assert desired_spec("gw", "wan.gateway")["lan"]["lists"] == {"ads": digest} != {"ads": row.current.sha256}
    tokens = [device_token_rotate(device=each, actor=None) for each in (user, other)]
    asked = [
        Client().get(f"/lists/files/{digest}", headers={"Authorization": f"Bearer {each}"}) for each in tokens
    ]
    assert [each.status_code for each in asked] == [200, 403]
    assert "used by the zone policy p" in admin.delete(f"{LISTS}{row.pk}/", headers={"If-Match": "*"}).text
    wrong = admin.post(
        "/api/v1/wan/zone-policies/",
        {"name": "q", "rules": ["deny any to list:none"]},
        content_type="application/json",
    )
    assert "there is no list" in wrong.text

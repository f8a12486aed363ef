"""Rule sets from upload or URL to the servers' specs, overrides of signatures, and the servers' reports."""

import gzip
import http.server
import socket
import threading
import time
from datetime import timedelta
from ipaddress import ip_network

import pytest
from django.core.files.uploadedfile import SimpleUploadedFile
from django.test import Client
from django.utils import timezone

from apps.chains.models import LatencySample, RuleSet, ServerReport, SignatureOverride
from apps.chains.services import apply_job, rule_set_job
from apps.chains.services.nf_health import nf_health_record
from apps.chains.services.rule_sets import override_save, rule_set_save
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.desired_states import desired_state_applied, marked_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device
from nfvportal.portal.inventory.services import device_token_rotate
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from tests.support.chains import box_make, chain_make, deployed, devices_answer
from tests.support.devices import desired_spec
from tests.support.people import session_client

pytestmark = [pytest.mark.usefixtures("catalogue"), pytest.mark.slow]
BOXES = ("box-1", "box-2", "box-3", "box-4")


def rules(count):
    return "".join(f"alert ip any any -> any any (sid:{sid + 1};)\n" for sid in range(count)).encode()


def report(device, type_, **data):
    return Event.objects.create(
        type=type_, at=timezone.now(), device_id=device.pk, device_name=device.name, data=data
    )


def params(box):
    marked_reconcile()
    return desired_spec(box, "chains.server")["nfs"][0]["params"]


def rule_counts():
    counts = {f"open@{one.sha256}": one.rule_count for one in RuleSet.objects.get().versions.all()}
    return [counts[params(box)["rule_sets"][0]] for box in BOXES]


def whenever_waiting(monkeypatch, act):
    monkeypatch.setattr(apply_job, "time", type("Clock", (), {"sleep": act, "monotonic": time.monotonic}))


@pytest.fixture
def admin():
    return session_client("admin")


def upload(admin, content):
    body = {"rule_set": "open", "file": SimpleUploadedFile("suricata.rules", content)}
    response = admin.post("/api/v1/chains/rule-set-versions/", body)
    assert response.status_code == 202, response.text
    run_job(response.json()["id"])
    return Job.objects.get(pk=response.json()["id"])


def site_chain(box, **more):
    nfs = [{"name": "ips", "type": "suricata_ips", "params": {"rule_sets": ["open"]}}]
    return chain_make(f"edge-{box}", nfs=nfs, attachment=box, **more)


@pytest.fixture
def sites(admin):
    rule_set_save(row=RuleSet(), fields={"name": "open", "stage_size": 2, "pause_s": 0}, actor=None)
    assert upload(admin, rules(10)).state == "succeeded"
    for box in BOXES:
        installed = {"name": "suricata_ips", "kind": "program", "source": "", "error": "", "declaration": ""}
        ServerReport.objects.create(device=box_make(box), types=[installed])
    return [deployed(site_chain(box, copy_of="" if box == "box-1" else "edge-box-1")) for box in BOXES]


def test_an_update_reaches_the_sites_in_stages(sites, admin, monkeypatch):
    seen = []
    whenever_waiting(monkeypatch, lambda _: (seen.append(rule_counts()), devices_answer()))
    Device.objects.filter(name="box-3").update(status="offline")
    job = upload(admin, rules(11))
    assert (job.result["updated"], job.result["postponed"]) == (3, 1), job.error
    assert seen == [[11, 10, 10, 10], [11, 11, 10, 11]]
    assert rule_counts() == [11] * 4
    assert "current" in admin.get("/chains/suricata/rule-sets/").text


def test_a_site_that_rejects_an_update_takes_all_back(sites, admin, monkeypatch):
    def answer(_):
        devices_answer()
        if rule_counts()[1] == 11:
            state = DesiredState.objects.get(device__name="box-2", role="chains.server")
            desired_state_applied(
                device_id=state.device_id,
                role=state.role,
                revision=state.revision,
                ok=False,
                error="out of memory",
            )

    whenever_waiting(monkeypatch, answer)
    assert "taken back in stage 2 of 3. edge-box-2: box-2: out of memory" in upload(admin, rules(11)).error
    assert rule_counts() == [10] * 4
    assert (
        "Chains keep the previous rules" in Alarm.objects.get(kind="chains.rule_set_failed", lasts=True).words
    )
    devices_answer()
    assert upload(admin, rules(12)).state == "succeeded"
    assert not Alarm.objects.filter(lasts=True).exists()


def test_rules_that_drop_most_traffic_are_taken_back(sites, admin, monkeypatch):
    def traffic(*_):
        for count in (0, 1000):
            counters = {"in": count, "dropped": 0.9 * count}
            LatencySample.objects.create(chain=sites[0].chain, epoch=1, at=timezone.now(), counters=counters)

    whenever_waiting(monkeypatch, lambda _: devices_answer())
    monkeypatch.setattr(rule_set_job, "stage_watch", traffic)
    assert "edge-box-1: its NFs dropped 90% of its packets" in upload(admin, rules(11)).error
    assert rule_counts() == [10] * 4


def test_a_server_that_reports_progress_gets_more_time(sites, monkeypatch):
    box, now_s, messages = Device.objects.get(name="box-1"), [0], []

    def load(_):
        now_s[0] += 30
        report(box, "chains.progress.state", message=f"loading, {now_s[0]} s")
        if now_s[0] == 300:
            devices_answer()

    monkeypatch.setattr(apply_job, "time", type("Clock", (), {"sleep": load, "monotonic": lambda: now_s[0]}))
    override_save(row=SignatureOverride(), fields={"sid": 1, "action": "drop"}, actor=None)
    apply_job.install_wait(sites[0], messages.append, lambda: None)
    assert messages[-1] == "box-1: loading, 270 s"


def test_overrides_apply_to_a_chain_and_its_copies(sites, admin):
    link = "/chains/suricata/overrides/add/?sid=7&chain=edge-box-2&note=Dropbox"
    assert 'value="edge-box-1"' in admin.get(link).text
    for sid, action, chain in ((7, "disabled", "edge-box-1"), (7, "drop", "edge-box-4"), (8, "alert", "*")):
        form = {"sid": sid, "action": action, "chain": chain}
        assert admin.post("/chains/suricata/overrides/add/", form).status_code == 302
    assert [params(box)["signature_actions"] for box in BOXES[2:]] == [
        {"7": "disabled", "8": "alert"},
        {"7": "drop", "8": "alert"},
    ]
    admin.post(admin.get(link).url, {"delete": ""})
    assert params("box-2")["signature_actions"] == {"8": "alert"}


def test_names_are_checked_and_used_rule_sets_stay(sites, admin):
    with pytest.raises(InvalidInputError, match=r"there is no rule set opn.*Known: open"):
        chain_make("typo", nfs=[{"name": "ips", "type": "suricata_ips", "params": {"rule_sets": ["opn"]}}])
    page = f"/chains/suricata/rule-sets/{RuleSet.objects.get().pk}/"
    assert "is used by edge-box-1" in admin.post(page, {"delete": ""}).text


def test_only_servers_and_administrators_download_the_rules(sites):
    path, box = (
        f"/chains/rule-sets/files/{RuleSet.objects.get().current.sha256}",
        Device.objects.get(name="box-1"),
    )
    client = Client(headers={"Authorization": f"Bearer {device_token_rotate(device=box, actor=None)}"})
    assert gzip.decompress(client.get(path).content) == rules(10)
    Device.objects.update(roles=["chains.classifier"])
    assert (client.get(path).status_code, Client().get(path).status_code) == (403, 302)


def test_a_servers_report_opens_and_closes_alarms(sites):
    def messages(**nfs):
        nf_health_record(event=report(Device.objects.get(name="box-1"), "chains.nf_health.state", nfs=nfs))
        return list(Alarm.objects.filter(lasts=True).values_list("words", flat=True))

    skipped = {"type": "suricata_ips", "rules": "skipped 55 of 24,055 rules", "update": ""}
    message = "ips on box-1 skipped 55 of 24,055 rules."
    assert messages(**{"edge-box-1/ips": skipped, "edge-box-2/ips": skipped}) == [message]
    assert messages(**{"edge-box-1/ips": {"type": "suricata_ips"}}) == [message]
    assert messages(**{"edge-box-1/ips": skipped | {"rules": ""}}) == []


@pytest.fixture
def vendor(settings):
    class Handler(http.server.BaseHTTPRequestHandler):
        content, missing_bytes, location = rules(10), 0, f"/open.rules?{'x' * 900}"
        requests = []

        def do_CONNECT(self):
            self.requests.append((self.path, self.headers["Proxy-Authorization"]))
            self.send_error(403)

        def do_GET(self):
            tag = str(hash(self.content))
            status = 200 if self.headers["If-None-Match"] != tag or self.missing_bytes else 304
            self.requests.append((self.path, status))
            self.send_response(302 if self.path.endswith("/subscription-code") else status)
            self.send_header("ETag", tag)
            self.send_header("Location", self.location)
            self.send_header("Content-Length", str(len(self.content) + self.missing_bytes))
            self.end_headers()
            self.wfile.write(self.content)

    settings.WEBHOOK_NETWORKS = [ip_network("127.0.0.1/32")]
    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        fields = {"name": "open", "url": f"http://127.0.0.1:{server.server_port}/subscription-code"}
        rule_set_save(row=RuleSet(), fields=fields, actor=None)
        yield Handler
        server.shutdown()


def next_night(hours=24):
    RuleSet.objects.update(fetched_at=timezone.now() - timedelta(hours=hours))
    for _ in range(2):  # the second time, nothing is due
        rule_set_job.rule_sets_advance()
        for job in Job.objects.filter(finished_at=None):
            run_job(str(job.pk))
    row = RuleSet.objects.get()
    return row.current.rule_count, row.error


def test_nightly_fetches_never_replace_good_rules_with_bad_ones(vendor, admin, monkeypatch):
    monkeypatch.setattr(rule_set_job, "LARGE_SET_RULES", 10)
    assert (next_night(), next_night(), Job.objects.count()) == ((10, ""), (10, ""), 2)
    assert vendor.requests[-1][1] == 304
    for name, value, error in (
        ("content", b"<html>", "has no Suricata rule"),
        ("content", b"# none today", "has no Suricata rule"),
        ("content", rules(4), "has 4 rules instead of 10"),
        ("missing_bytes", 1, "the response is incomplete"),
        ("location", "http://127.0.0.2/", "127.0.0.2 is an internal address"),
    ):
        setattr(vendor, name, value)
        count, message = next_night()
        assert (count, error in message) == (10, True), message
    vendor.content, vendor.missing_bytes, vendor.location = rules(11), 0, "/open.rules"
    assert next_night(hours=1) == (11, "")
    first = RuleSet.objects.get().versions.last()
    job = admin.post(f"/api/v1/chains/rule-set-versions/{first.pk}/rollout/").json()
    assert admin.post(f"/api/v1/chains/rule-sets/{first.rule_set_id}/fetch/").status_code == 409
    run_job(job["id"])
    assert next_night() == (10, "")
    assert "/subscription-code" not in session_client("viewer").get("/chains/suricata/rule-sets/").text


def test_a_small_feed_may_shrink_to_nothing(vendor):
    assert next_night() == (10, "")
    for vendor.content, count in ((rules(1), 1), (b"# none today\n", 0)):
        assert next_night() == (count, "")


def test_a_proxy_is_used_for_external_hosts_only(vendor, settings, monkeypatch):
    def resolve(host, *args, real=socket.getaddrinfo, **options):
        if not host.startswith("127."):
            raise socket.gaierror("unknown")
        return real(host, *args, **options)

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    settings.DOWNLOAD_PROXY = RuleSet.objects.get().url.replace("//", "//a:b@")
    RuleSet.objects.update(url="http://rules.test/subscription-code")
    assert (next_night(), vendor.requests[0][0]) == ((10, ""), "http://rules.test/subscription-code")
    for vendor.location, cause in (
        ("http://127.0.0.2/", "is an internal address"),
        ("http://intranet/", "unknown"),
        ("https://rules.test/", "the proxy responded with HTTP status 403"),
    ):
        assert cause in next_night()[1]
    assert vendor.requests[-1] == ("rules.test:443", "Basic YTpi")

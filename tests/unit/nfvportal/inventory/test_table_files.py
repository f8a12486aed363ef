"""Files as users save them, imported through the admin and REST; exports; typed values in forms and REST."""

import html
import json
import re
from datetime import date
from decimal import Decimal

import pytest
from django.core.files.uploadedfile import SimpleUploadedFile
from django.db import connection
from django.db.models.signals import post_init
from django.test.utils import CaptureQueriesContext

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.workbooks import XLSX_MEDIA_TYPE
from nfvportal.portal.inventory.models import Device, Interface, Link, Site
from nfvportal.portal.inventory.tables.csv_exchange import ImportOutcome, table_import, table_to_csv
from nfvportal.portal.inventory.tables.table_admin import MAX_ROWS_IN_REQUEST
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from tests.support.people import session_client, token_client
from tests.support.table_cases import CASES, two_sites
from tests.support.workbooks import workbook

pytestmark = pytest.mark.django_db
MODELS = {"sites": Site, "devices": Device, "interfaces": Interface, "links": Link}
BONN = {"bonn": {"title": "Bonn office"}}
BONN_LOCATED = {"bonn": {"latitude": 50.73, "longitude": 7.1}}
LYON_HOST = {"kind": "host", "site__name": "lyon"}
IMPORTED = {
    "sites-semicolons-decimal-comma": BONN_LOCATED,
    "sites-windows-1252": {"muenster": {"title": "Münster Süd"}},
    "sites-trailing-separator": BONN_LOCATED,
    "sites-empty-rows": BONN,
    "sites-header-case": BONN,
    "sites-update-trailing-space": {"lyon": {"title": "Lyon office"}},
    "devices-spaces-and-case": {"lyon-h1": LYON_HOST, "lyon-h2": LYON_HOST},
    "devices-roles-with-commas": {"lyon-h1": {"roles": ["wan.host", "mptcp.sensor"]}},
    "interfaces-mac-forms": {
        name: {"mac": f"aa:bb:cc:00:00:0{last}"} for name, last in (("eth5", 5), ("eth6", 6), ("eth9", 7))
    },
    "links-empty-yes-no": {"lk7": {"is_trusted": False, "monthly_gb": None}},
    "links-excel-exponent": {"lk7": {"capacity_bps": 10**11, "is_trusted": True}},
}
REJECTED = {
    "devices-open-quote": "line 2: the quote opened in this line is never closed",
    "links-thousands-point": "line 2 capacity_bps: '50.000' is ambiguous",
    "sites-same-name-twice": "'bonn' is given twice, in lines 2 and 4",
}


@pytest.fixture(autouse=True)
def inventory():
    two_sites()


@pytest.fixture
def api():
    return token_client("admin", can_write=True)


@pytest.fixture
def admin():
    return session_client("admin", is_staff=True, is_superuser=True)


def finished(response):
    assert response.status_code == 202, response.content
    run_job(response.json()["id"])
    return Job.objects.get(pk=response.json()["id"])


@pytest.fixture(params=["admin", "json", "body"])
def feed(request):
    """Import a sample by one route, and return the text that the user sees."""

    def send(case):
        table, data = case.partition("-")[0], (CASES / f"{case}.csv").read_bytes()
        encoding = "windows-1252" * ("1252" in case)
        if request.param == "admin":
            form = {"file": SimpleUploadedFile(f"{case}.csv", data), "encoding": encoding}
            page = request.getfixturevalue("admin").post(f"/admin/inventory/{table[:-1]}/import/", form)
            return html.unescape(page.content.decode())
        body, kind = data, f"text/csv; charset={encoding or 'utf-8'}"
        if request.param == "json":
            body, kind = json.dumps({"csv": data.decode("cp1252")}), "application/json"
        api = request.getfixturevalue("api")
        return finished(api.generic("POST", f"/api/v1/inventory/{table}/import/", body, kind)).error

    return send


@pytest.mark.parametrize("case", IMPORTED)
def test_imported_samples(feed, case):
    rows = MODELS[case.partition("-")[0]].objects
    before = set(rows.values_list("name", flat=True))
    assert feed(case) == ""
    assert set(rows.values_list("name", flat=True)) == before | IMPORTED[case].keys()
    for name, fields in IMPORTED[case].items():
        assert rows.values(*fields).get(name=name) == fields


@pytest.mark.parametrize("case", REJECTED)
def test_rejected_samples(feed, case):
    before = [table_to_csv(table) for table in MODELS]
    assert REJECTED[case] in feed(case)
    assert [table_to_csv(table) for table in MODELS] == before


def load(table, content):
    return table_import(table=table, text=content, actor=None, is_dry_run=False)


@pytest.mark.parametrize(
    ("text", "monthly_gb"),
    [
        ("name,monthly_gb\nlk1,1.125", 1.125),
        ("name;monthly_gb\nlk1;1,500", 1.5),
        ("name,monthly_gb,delay_ms\nlk1,1.500,0.5", 1.5),
        ('name,monthly_gb\nlk1,"1,500.5"', 1500.5),
        ("name,monthly_gb\nlk1,n/a", None),
        ("name;monthly_gb\nlk1;2,5 GB", 2.5),
    ],
)
def test_the_table_decides_the_decimal_mark(text, monthly_gb):
    load("links", text)
    assert Link.objects.get(name="lk1").monthly_gb == monthly_gb


@pytest.mark.parametrize(
    "text",
    ["name,monthly_gb\nlk1,1.500", 'name,monthly_gb\nlk1,"1,125"', "name;monthly_gb;delay_ms\nlk1;1.125;0,5"],
)
def test_ambiguous_fractions_are_rejected(text):
    with pytest.raises(InvalidInputError, match=r"line 2 monthly_gb: .* is ambiguous"):
        load("links", text)


def test_a_name_that_excel_turned_into_a_date_is_rejected():
    with pytest.raises(InvalidInputError, match=r"line 2 name: .* date or time 2026-03-04"):
        load("sites", workbook({"sites": [["name"], [date(2026, 3, 4)]]}))


def test_the_same_values_in_another_notation_are_unchanged():
    Link.objects.update(cost_per_gb=Decimal("0.5"), provider="Süd")
    text = "Name;Kind;Capacity bps;Cost per GB;Is trusted;Provider\nlk1;WAN;10 Mbit/s;0,5;FALSE;Su\u0308d"
    assert load("links", text) == ImportOutcome(0, 0, 1)


def test_a_one_row_import_does_not_depend_on_the_size_of_the_table():
    def cost(note):
        loaded = []

        def count(instance, **_):
            loaded.append(instance)

        post_init.connect(count, Device)
        with CaptureQueriesContext(connection) as queries:
            assert load("devices", f"name,note\nlyon-gw,{note}").updated == 1
        post_init.disconnect(count, Device)
        return len(loaded), len(queries)

    small, site = cost("first"), Site.objects.create(name="other")
    Device.objects.bulk_create(Device(name=f"d{number}", site=site, kind="host") for number in range(50))
    assert cost("second") == small


@pytest.mark.parametrize("file_format", ["csv", "excel-csv", "xlsx"])
def test_every_export_imports_unchanged(api, file_format):
    Site.objects.create(name="1-2", title="=Münster", latitude=-50.733, longitude=0.1 + 0.2)
    Interface.objects.update(mac="00:11:22:33:44:55")
    Link.objects.update(
        capacity_bps=123_456_789_012, delay_ms=1.125, cost_per_gb=Decimal("2.5"), provider="007"
    )
    for table, model in MODELS.items():
        url = f"/api/v1/inventory/{table}/"
        export = api.get(f"{url}export/?format={file_format}", headers={"Accept": "text/csv"})
        job = finished(api.generic("POST", f"{url}import/", export.content, export["Content-Type"]))
        assert job.message == f"0 created, 0 updated, {model.objects.count()} unchanged", job.error


def test_the_default_export_is_plain_utf8(api):
    Site.objects.filter(name="koeln").update(title="Köln")
    expected = "name,title,latitude,longitude,tags,time_zone\r\nkoeln,Köln,,,,\r\nlyon,,,,,\r\n"
    assert api.get("/api/v1/inventory/sites/export/").content == expected.encode()


def test_the_admin_exports_the_selected_rows_for_excel(admin):
    selected = {"_selected_action": [Link.objects.get(name="lk2").pk]}
    assert (
        admin.post("/admin/inventory/link/", {"action": "export_excel_csv", **selected}).content[:3]
        == b"\xef\xbb\xbf"
    )
    export = admin.post("/admin/inventory/link/", {"action": "export_xlsx", **selected})
    assert export["Content-Disposition"] == 'attachment; filename="links.xlsx"'
    assert load("links", export.content) == ImportOutcome(0, 0, 1)


def test_rest_uploads_and_dry_runs(api):
    url, data = "/api/v1/inventory/sites/import/", workbook({"sites": [["name"], ["bonn"]]})
    for response in (
        api.post(f"{url}?dry_run=true", data, XLSX_MEDIA_TYPE),
        api.post(url, {"file": SimpleUploadedFile("a.xlsx", data), "dry_run": "true"}),
    ):
        assert finished(response).message == "Dry run: 1 created, 0 updated, 0 unchanged"
    assert Site.objects.count() == 2
    assert finished(api.post(url, {"file": SimpleUploadedFile("a.csv", b"name\nA b")})).error.startswith(
        "a.csv: "
    )
    finished(
        api.generic("POST", url, "name,title\nlodz,Łódź".encode("cp1250"), "text/csv; charset=windows-1250")
    )
    assert Site.objects.get(name="lodz").title == "Łódź"


@pytest.mark.parametrize(
    ("query", "size_bytes", "status", "message"),
    [
        ("?dryrun=1", 5, 400, "dryrun"),
        ("", 0, 400, "is empty"),
        ("", 5_000_001, 400, "at most 5,000,000 bytes"),
        ("", 11_000_000, 413, "at most"),
    ],
)
def test_rest_rejects_a_bad_request_without_a_job(api, query, size_bytes, status, message):
    response = api.post(f"/api/v1/inventory/sites/import/{query}", b"x" * size_bytes, "text/csv")
    assert (response.status_code, Job.objects.count()) == (status, 0)
    assert message in response.json()["detail"]


def test_the_admin_imports_a_large_pasted_table_as_a_job(admin):
    text = "Name\tTitle\r\n" + "".join(f"s{number}\t\r\n" for number in range(MAX_ROWS_IN_REQUEST + 1))
    response = admin.post("/admin/inventory/site/import/", {"table": text})
    job = Job.objects.get()
    assert (response.url, Site.objects.count()) == (f"/jobs/{job.pk}/", 2)
    run_job(str(job.pk))
    assert Site.objects.count() == MAX_ROWS_IN_REQUEST + 3


def test_rest_fields_accept_units_and_mac_notations(api):
    def post(table, **body):
        return api.post(f"/api/v1/inventory/{table}/", body, "application/json").json()

    assert post("interfaces", device="lyon-gw", name="e", mac="AABB.CC00.0007")["mac"] == "aa:bb:cc:00:00:07"
    link = {"name": "lk7", "kind": "wan", "a": "lyon-gw:eth7", "b": "koeln-gw:eth7"}
    errors = post("links", **link, capacity_bps="50.000", tunnel_port="40000-40001")["errors"]
    assert [error["field"] for error in errors] == ["capacity_bps", "tunnel_port"]
    created = post("links", **link, capacity_bps="1G", upload_bps=5_000, tunnel_port="40000")
    assert (created["capacity_bps"], created["upload_bps"], created["tunnel_port"]) == (10**9, 5_000, 40_000)


def test_admin_fields_accept_units_and_mac_notations(admin):
    link = Link.objects.get(name="lk1")
    url = f"/admin/inventory/link/{link.pk}/change/"
    assert re.search('name="capacity_bps" value="10 Mbit/s"', admin.get(url).content.decode())
    fields = {"name": "lk1", "kind": "wan", "a": link.a_id, "b": link.b_id}
    assert "is ambiguous" in admin.post(url, {**fields, "capacity_bps": "50.000"}).content.decode()
    admin.post(url, {**fields, "capacity_bps": "2,5 G"})
    assert Link.objects.get(name="lk1").capacity_bps == 2_500_000_000
    admin.post(
        "/admin/inventory/interface/add/",
        {"device": link.a.device_id, "name": "e", "mac": "AA-BB-CC-00-00-05"},
    )
    assert Interface.objects.get(name="e").mac == "aa:bb:cc:00:00:05"
    assert "lyon-gw:e<" in admin.get("/admin/inventory/interface/?q=aabb.cc00.0005").content.decode()


def test_the_form_asks_for_an_encoding_and_keeps_the_upload(admin):
    url = "/admin/inventory/site/import/"
    file = SimpleUploadedFile("s.csv", "name,title\nplzen,Plzeň".encode("cp1250"))
    asked = admin.post(url, {"file": file, "dry_run": "on"})
    assert "s.csv line 2: is not valid UTF-8" in asked.text
    (kept,) = re.findall(r'name="kept" value="(\w+)"', asked.text)
    preview = admin.post(url, {"kept": kept, "encoding": "windows-1250", "dry_run": "on"})
    assert "<td>Plzeň</td>" in preview.text
    admin.post(url, {"kept": preview.context["kept"], "_confirmed": preview.context["digest"]})
    assert Site.objects.get(name="plzen").title == "Plzeň"

"""The branch table of *Add a site*, pasted or uploaded as users save it."""

import html
import re

import pytest
from django.core.files.uploadedfile import SimpleUploadedFile

from apps.wan.overview import tile
from apps.wan.pairs.portal.summaries import wan_metrics
from nfvportal.portal.inventory.models import Link, Site
from tests.support.people import session_client
from tests.support.table_cases import CASES, two_sites
from tests.support.workbooks import workbook

pytestmark = pytest.mark.django_db
HEADER = ["Name", "Headquarters", "Networks", "Remote networks", "Links"]


def add(**fields):
    """Submit the form; return the page's text and the new branch's links."""
    two_sites()
    page = session_client("admin").post("/wan/sites/add/", fields).content.decode()
    links = Link.objects.filter(name__startswith="bonn").values_list("capacity_bps", "provider")
    return html.unescape(page), list(links)


@pytest.mark.parametrize(("case", "provider"), [("pasted-tabs", ""), ("provider-with-space", "Blue Line")])
def test_imported_samples(case, provider):
    assert add(table=(CASES / f"branches-{case}.csv").read_text())[1] == [(50_000_000, provider)]


def test_a_key_given_twice_is_rejected():
    page, _ = add(table=(CASES / "branches-key-twice.csv").read_text())
    assert "line 2 links[0].interface: is given twice" in page
    assert Site.objects.count() == 2


def test_an_uploaded_workbook_with_a_link_per_line():
    links = "Interface = eth1; capacity_bps=2,5 Gbit/s; provider=Blue, Inc.;\ninterface=eth2;capacity_bps=20M"
    data = workbook(
        {"Sheet1": [HEADER, ["bonn", "koeln-gw", "10.50.1.0/24, 10.50.2.0/24", "10.200.0.0/24", links]]}
    )
    _, added = add(table="", file=SimpleUploadedFile("branches.xlsx", data))
    assert added == [(2_500_000_000, "Blue, Inc."), (20_000_000, "")]


def test_the_single_branch_form_accepts_units_and_decimal_commas():
    fields = {"name": "bonn", "headquarters": "koeln-gw", "networks": "10.50.1.0/24 10.50.2.0/24"}
    _, added = add(**fields, remote_networks="10.200.0.0/24", internet_links="a 7,5, b 1 Gbit/s,4g 20")
    assert [rate_bps for rate_bps, _ in added] == [20_000_000, 7_500_000, 10**9]


def table(*networks):
    rows = [
        f"b{at},koeln-gw,{each},10.200.0.0/24,interface=eth1;capacity_bps=50M;over=wan0"
        for at, each in enumerate(networks)
    ]
    return "\n".join([",".join(HEADER), *rows])


def test_a_file_is_previewed_and_then_added_and_is_pending_on_every_page():
    two_sites()
    client, file = session_client("admin"), SimpleUploadedFile("b.csv", table("10.50.1.0/24").encode())
    before = {sample.labels["pair"] for family in wan_metrics() for sample in family.samples}
    assert 'name="dry_run" value="on"' in client.get("/wan/sites/add/").text
    preview = client.post("/wan/sites/add/", {"table": "", "file": file, "dry_run": "on"})
    assert "<td>tunnel from wan0 to eth1, 50 Mbit/s</td>" in preview.text
    assert Site.objects.count() == 2
    client.post("/wan/sites/add/", {"kept": preview.context["table_preview"]["kept"]})

    pairs, site = client.get("/wan/").text, client.get(Site.objects.get(name="b0").get_absolute_url()).text
    for page in (pairs, site):
        assert ">pending<" in page
        assert 'href="/devices/enrolment/">Get the enrolment command' in page
        assert not re.search(">(degraded|no failover)</span>", page)
    assert (tile().state, tile().status) == ("unknown", "1 site pair pending")
    assert {sample.labels["pair"] for family in wan_metrics() for sample in family.samples} == before


def test_a_conflict_names_its_line_and_column():
    page, _ = add(table=table("10.50.1.0/24", "10.50.1.0/25", "10.50.1.128/25"), dry_run="on")
    assert "line 3 branch b1: networks: 10.50.1.0/25 overlaps" in page
    assert page.index("line 4 branch b2: networks") < page.index("LAN interface"), "all errors, at the top"
    assert "virtual_subnets" not in page


def test_the_preview_finds_an_invalid_prefix_in_any_row():
    networks = [f"10.50.{number}.0/24" for number in range(30)]
    page, _ = add(table=table(*networks, "10.50.300.0/24"), dry_run="on")
    assert "Nothing was added: line 32 networks: " in page

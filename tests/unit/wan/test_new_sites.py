"""Sites added by one form: what an operator fills in, what it makes, and what is said where it cannot be."""

import re
from typing import Any

import pytest
from django.test import Client

from apps.wan.gateway.portal.specs import described_pairs, pair_problem
from apps.wan.pairs.portal.branches import site_add
from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.inventory.enrolment import device_enrol, enrolment_open
from nfvportal.portal.inventory.models import Device, Interface, Link, Site
from tests.support.people import session_client

pytestmark = pytest.mark.django_db
ADD = "/wan/sites/add/"


@pytest.fixture
def admin() -> Client:
    return session_client("admin")


def add(client: Client, **fields: str) -> tuple[str, str]:
    """Send the form; return the page and the code of the line that it shows, empty where there is none."""
    page = client.post(ADD, fields).content.decode()
    return page, page.partition("/join/")[2].partition(" ")[0]


def join(code: str, **interfaces: str) -> None:
    """Let a machine with these interfaces use a line."""
    reported: list[Any] = [
        {"name": name, "mac": "", "addresses": [address]} for name, address in interfaces.items()
    ]
    assert device_enrol(code=code, interfaces=reported)


@pytest.fixture
def branch(admin: Client) -> dict[str, str]:
    """What fills in the form for a branch, with a headquarters that has joined."""
    _, code = add(admin, name="hq")
    join(code, wan0="192.0.2.1/24", wan1="198.51.100.1/24", lan0="10.20.0.1/24")
    rates = {
        f"rate_{Interface.objects.get(name=name).pk}": rate
        for name, rate in (("wan0", "50"), ("wan1", "20.5"))
    }
    there = {"headquarters": "hq-gw", "remote_networks": "10.20.0.0/24"}
    return {"name": "lyon", "networks": "10.12.1.0/24, 10.12.2.0/24", **there, **rates}


def test_the_second_site_is_offered_as_a_branch(admin: Client) -> None:
    assert "Internet lines" in admin.get(ADD).content.decode()
    _, code = add(admin, name="hq", title="Headquarters")
    join(code, lan0="10.20.0.1/24")
    page = admin.get(ADD).content.decode()
    assert "Add a branch" in page
    assert "Bandwidth to lan0" in page


def test_the_tunnel_endpoint_is_a_public_interface_by_default(admin: Client, branch: dict[str, str]) -> None:
    options = admin.get(ADD).text.partition('name="internet_end"')[2].partition("</select>")[0]
    assert re.findall(r'<option value="(\w+)"', options) == ["wan0", "wan1", "lan0"]


def test_a_branch_is_complete_once_its_gateway_joins(admin: Client, branch: dict[str, str]) -> None:
    _, code = add(admin, **branch)
    pair = described_pairs().get(name="lyon")
    assert "needs an IPv4 address" in pair_problem(pair)
    join(code, lan0="10.12.1.1/24", eth0="198.51.100.9/24", eth1="192.0.2.9/24")
    pair = described_pairs().get(name="lyon")
    assert pair_problem(pair) == ""
    rates = {link.a.name: link.capacity_bps for link in Link.objects.all()}
    assert rates == {"eth1": 50_000_000, "eth0": 20_500_000}
    assert [subnet.prefix for subnet in pair.subnets.all()] == ["10.12.1.0/24", "10.12.2.0/24"]


def test_a_branch_over_the_internet_needs_no_address_before_it_joins(
    admin: Client, branch: dict[str, str]
) -> None:
    here = {name: value for name, value in branch.items() if not name.startswith("rate_")}
    page, _ = add(admin, **here, internet_links="eth1", internet_end="wan1")
    assert "for example: eth1 50" in page
    add(admin, **here, internet_links="eth1 50, wwan0 7.5", internet_end="wan1")
    assert pair_problem(described_pairs().get(name="lyon")) == ""
    links = [(link.a.name, link.b.name, link.capacity_bps, link.tunnel_port) for link in Link.objects.all()]
    assert links == [("eth1", "wan1", 50_000_000, 40_000), ("wwan0", "wan1", 7_500_000, 40_001)]


def test_links_over_the_internet_need_an_address_at_the_headquarters(
    admin: Client, branch: dict[str, str]
) -> None:
    here = {name: value for name, value in branch.items() if not name.startswith("rate_")}
    Interface.objects.update(addresses=[])
    page, _ = add(admin, **here, internet_links="eth1 50")
    assert "Add the public address" in page


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"name": "Big Site"}, "must be 1 to 64 characters"),
        ({"name": "hq"}, "already exists"),
        ({"networks": "10.12.1.1/24"}, "the prefix is 10.12.1.0/24"),
        ({"networks": "10.12.1.0/24, 10.12.0.0/16"}, "overlaps 10.12.1.0/24"),
        ({"remote_networks": "there"}, "must be an IPv4 prefix"),
    ],
)
def test_what_cannot_be_is_said_at_the_field_and_nothing_is_kept(
    admin: Client, branch: dict[str, str], change: dict[str, str], words: str
) -> None:
    page, code = add(admin, **branch | change)
    assert words in page
    assert not code
    assert (Site.objects.count(), Device.objects.count(), SitePair.objects.count()) == (1, 1, 0)


def test_a_branch_without_links_is_refused(admin: Client, branch: dict[str, str]) -> None:
    page, _ = add(admin, **{name: value for name, value in branch.items() if not name.startswith("rate")})
    assert "Add at least one Internet uplink or direct link" in page


TABLE = """name,headquarters,networks,remote_networks,links
lyon,hq-gw,10.12.1.0/24 10.12.2.0/24,10.20.0.0/24,interface=wan0;capacity_bps=50000000 interface=wan1;capacity_bps=9000
nice,hq-gw,10.13.1.0/24,10.20.0.0/24,interface=wan0;capacity_bps=50000000
"""


def test_many_branches_come_from_a_table_all_or_none(admin: Client, branch: dict[str, str]) -> None:
    for wrong, words in (
        (",hq-gw,10.13", ",hq-gw,somewhere"),
        ("nice,hq-gw", "nice,gone"),
        ("wan0;", "eth0;"),
    ):
        assert "Nothing was added" in add(admin, table=TABLE.replace(wrong, words))[0]
        assert not SitePair.objects.exists()
    page, _ = add(admin, table=TABLE)
    assert page.count("sudo) sh") == 2
    assert sorted(SitePair.objects.values_list("name", "gateway_a__name")) == [
        ("lyon", "lyon-gw"),
        ("nice", "nice-gw"),
    ]


def test_programs_add_branches_too(admin: Client, branch: dict[str, str]) -> None:
    rows = [
        {
            "name": name,
            "headquarters": "hq-gw",
            "networks": [f"10.{number}.1.0/24"],
            "remote_networks": ["10.20.0.0/24"],
            "links": [{"interface": "wan0", "capacity_bps": 10**7}],
        }
        for number, name in enumerate(("lyon", "nice"), 30)
    ]
    answer = admin.post("/api/v1/wan/branches/", rows, "application/json")
    assert answer.status_code == 201, answer.json()
    assert [line["device"] for line in answer.json()] == ["lyon-gw", "nice-gw"]
    again = admin.post("/api/v1/wan/branches/", rows, "application/json")
    assert (again.status_code, SitePair.objects.count()) == (400, 2)
    assert "branch lyon" in again.json()["errors"][0]["field"]


def test_a_code_to_join_with_is_never_taken_for_an_option_of_a_command() -> None:
    gateway, _ = site_add(name="lyon", actor="ada")
    assert all(enrolment_open(device=gateway, actor="ada").isalnum() for _ in range(20))


def test_a_branch_is_no_headquarters_and_the_endpoints_follow_the_choice(admin, branch):
    join(add(admin, **branch)[1], wan0="192.0.2.2/24")
    join(
        admin.post(f"{ADD}?standalone", {"name": "dc"}).text.partition("/join/")[2].split()[0],
        up="203.0.113.1/24",
    )
    form = admin.post(ADD, {"headquarters": "dc-gw", "name": "typed", "_refresh": ""}).context["form"]
    assert [name for name, _ in form.fields["headquarters"].choices] == ["hq-gw", "dc-gw"]
    assert [name for name, _ in form.fields["internet_end"].choices] == ["up"]
    assert (form["name"].value(), form.errors) == ("typed", {})


def test_a_script_may_send_the_empty_fields_of_the_table_form_along(admin, branch):
    assert add(admin, **branch, kept="", dry_run="on")[1]


def test_a_port_is_one_uplink(admin, branch):
    assert "eth1 is listed twice" in add(admin, **branch, internet_links="eth1 50, eth1 20")[0]
    add(admin, **branch, internet_links="eth1 50", internet_end="wan0")
    other = {"interface": "eth1", "capacity_bps": "5", "endpoint": Interface.objects.get(name="wan1").pk}
    assert "eth1 is an uplink already" in admin.post("/wan/gateways/lyon-gw/uplinks/add/", other).text

"""Previews and reverts with real agents."""

import re
from contextlib import ExitStack, suppress

import pytest

from tests.bed.faults import black_hole
from tests.bed.internet import HOSTS, SHOP, WEB
from tests.bed.network import ip
from tests.bed.traffic import exchange, seen_as, session
from tests.support.form_pages import FormPage
from tests.support.waiting import wait_until

PAGES, TILL = "/wan/gateways/b1-gw", "10.11.40.9"


def newest(operator):
    return operator.get("config/changes/?page_size=1")["results"][0]


def wait_applied(operator):
    operator.wait(lambda: newest(operator)["state"] == "applied", "the change is applied")


def revert(operator, change=None):
    FormPage(operator.browser, f"/config/changes/{(change or newest(operator))['id']}/revert/").confirm()
    assert newest(operator)["reverts"]


def ended(page):
    assert "Unknown" not in page.text, page.text.partition("Unknown")[2]
    return set(re.findall(r"b1-gw ([\d.]+) ([\d.]+) tcp:(\d+) 1", page.text))


def is_open(ends):
    for each in ends:
        each.settimeout(4)
    with suppress(ConnectionError, TimeoutError, AssertionError):
        exchange(*reversed(ends))
        return True
    return False


def wait_reaches_headquarters():
    wait_until(
        lambda: seen_as(SHOP.guest, SHOP.headquarters_host, HOSTS["hq"]),
        "traffic passes",
        every_s=0.2,
    )


@pytest.fixture(scope="module")
def network(file_bed):
    operator = file_bed.operator
    row = operator.call(
        "wan/networks", gateway="b1-gw", name="tills", interface="lan1", address="10.11.40.1/24"
    )
    added = newest(operator)
    ip("b1-guest", f"address add {TILL}/24 dev eth0")
    ip("b1-guest", "route replace default via 10.11.40.1")
    wait_reaches_headquarters()
    yield row
    revert(operator, added)
    ip("b1-guest", "address flush dev eth0 scope global")


@pytest.mark.long
def test_the_preview_names_exactly_the_connections_that_a_rule_ends(operator, network):
    servers = [(SHOP.internet, WEB), (SHOP.headquarters_host, HOSTS["hq"])] * 2
    with ExitStack() as stack:
        opened = [stack.enter_context(session(SHOP.guest, *each)) for each in servers]
        names = [(TILL, *map(str, near.getpeername())) for near, _ in opened]
        rules = f"allow any to any tcp:{names[2][2]}\ndeny network:tills to internet\n"
        rules += f"deny zone:trusted to sites tcp:{names[1][2]}"
        page = FormPage(operator.browser, f"{PAGES}/policies/add/").send(rules=rules)
        foreseen = ended(page)
        assert all(map(is_open, opened))
        assert page.confirm().status == 302
        wait_applied(operator)
        assert (
            foreseen
            == {name for name, ends in zip(names, opened, strict=True) if not is_open(ends)}
            == set(names[:2])
        )
    revert(operator)


@pytest.mark.long
def test_a_restored_network_and_uplink_carry_traffic(operator, network):
    with session(SHOP.guest, SHOP.headquarters_host, HOSTS["hq"]) as (near, _):
        page = FormPage(operator.browser, f"{PAGES}/networks/{network['id']}/?delete")
        assert (TILL, *map(str, near.getpeername())) in ended(page)
    page.confirm()
    wait_applied(operator)
    assert not seen_as(SHOP.guest, SHOP.headquarters_host, HOSTS["hq"])
    revert(operator)
    (link,) = (row for row in operator.rows("inventory/links/") if row["name"] == "b1-wan2")
    FormPage(operator.browser, f"{PAGES}/uplinks/{link['id']}/?delete").confirm()
    wait_applied(operator)
    assert "b1-wan2" not in operator.states()
    revert(operator)
    operator.wait_up()
    assert "b1-wan2" in operator.states()
    with black_hole("isp1"):
        wait_reaches_headquarters()
    operator.wait_up()

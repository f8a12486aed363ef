"""A change of many sites goes out in stages, and stops where it does harm."""

import re

import pytest

from nfvportal.common import wire
from tests.support.form_pages import FormPage

pytestmark = pytest.mark.slow

SITES = ("b1", "b2", "b3", "b4")


def start(operator):
    """Move each branch's LAN to another interface, two sites at a time."""
    chosen = "".join(f"&sites={site}" for site in SITES)
    page = FormPage(operator.browser, f"/sites/change/?what=wan.networks:network&named=lan{chosen}")
    return FormPage(
        operator.browser, page.save(interface_mode="set", interface="new0", stage_size=2).location
    )


def outcome(operator, page):
    operator.wait(lambda: re.search("Rollout : (failed|succeeded)", page.load().text), "it ends", step_s=20)
    return page.text


def interfaces(operator):
    return [row["interface"] for row in operator.rows("wan/networks")]


@pytest.fixture
def company(bed):
    bed.add_company(*SITES)
    return bed


def test_it_stops_at_the_site_that_it_breaks_and_one_revert_restores_all(company, operator):
    company.agents["b2-gw"].error_of = lambda spec: "new0 does not exist" * ("new0" in str(spec))
    text = outcome(operator, start(operator))
    assert re.search("stopped in stage 2 of 3.*b2-gw.*new0 does not exist", text), text
    assert interfaces(operator) == ["new0", "new0", "new0", "lan0"]

    change = operator.rows("config/changes")[0]
    FormPage(operator.browser, f"/config/changes/{change['id']}/revert/").confirm()
    assert interfaces(operator) == ["lan0"] * 4
    for site in SITES:
        operator.wait_applied(f"{site}-gw")
        assert "new0" not in str(company.agents[f"{site}-gw"].specs)


@pytest.mark.long
def test_a_harmless_change_reaches_every_site(company, operator):
    assert "Rollout : succeeded" in outcome(operator, start(operator))
    assert all("new0" in str(company.agents[f"{site}-gw"].specs) for site in SITES)


@pytest.mark.parametrize(
    ("attributes", "error"),
    [
        ({"is_applying": False}, "b1-gw has not applied"),
        ({"error_of": lambda _: wire.ROLLED_BACK}, "b1-gw rolled the change back"),
    ],
)
@pytest.mark.long(unless=["attributes1"])
def test_a_first_site_that_does_not_take_it_keeps_it_from_the_others(company, operator, attributes, error):
    vars(company.agents["b1-gw"]).update(attributes)
    assert re.search(f"stage 1 of 3.*{error}", outcome(operator, start(operator)))
    assert interfaces(operator) == ["new0", "lan0", "lan0", "lan0"]


@pytest.mark.parametrize(("fault", "subject"), [("cut_off", "b1"), ("link_down", "b1-wan1")])
@pytest.mark.long
def test_a_fault_while_the_first_site_is_watched_keeps_it_from_the_others(company, operator, fault, subject):
    page = start(operator)
    company.advance(5)
    with getattr(company, fault)(subject):
        assert re.search("stage 1 of 3.*New alarm", outcome(operator, page))
    assert interfaces(operator) == ["new0", "lan0", "lan0", "lan0"]

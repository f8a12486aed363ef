"""Traffic passes each chain that matches it, a managed one last, unless a chain is set to skip another."""

import pytest

from apps.chains.formats.device_spec import parse_classifier_spec
from apps.chains.mapping import definition_of
from apps.chains.models import Chain
from apps.chains.selectors import overlaps_of
from apps.chains.services.chains import chain_update
from apps.chains.tasks import reconcile
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import DesiredState
from nfvportal.portal.jobs.models import Job
from tests.support.chains import deployed, runnable
from tests.support.interfaces import query
from tests.unit.chains.managed_chains import box as box
from tests.unit.chains.managed_chains import demand, ensure, places, status

pytestmark = pytest.mark.slow

FIREWALL = [{"type": "firewall", "params": {"default": "allow"}}]


def managed_live(port=1, **fields):
    ensure(port=port, functions=FIREWALL, **fields)
    chain = Chain.objects.get(name=f"c{port}")
    return deployed(chain, chain.managed.plan)


def classifier_spec():
    marked_reconcile()
    return DesiredState.objects.get(role="chains.classifier").spec


def layers():
    """Return the chains that packets from the LAN meet, each with those that it skips."""
    names = dict(Chain.objects.values_list("path", "name"))
    rules = parse_classifier_spec(classifier_spec()).rules
    return [(names[rule.path], *(names[path] for path in rule.skips)) for rule in rules]


def alarms():
    reconcile()
    return dict(Alarm.objects.filter(lasts=True).values_list("kind", "words"))


def relation():
    return status()["runs_after"], status()["bypasses"]


def test_only_the_flag_decides_whether_the_sites_chain_is_skipped(box, admin_client):
    deployed(runnable("site", ("firewall",)))
    deployed(runnable("other", ("monitor",), match={"dst": "10.3.0.0/24"}))
    assert places()[0]["warnings"] == []
    row = managed_live()
    assert (layers(), relation()) == ([("other",), ("site",), ("c1",)], (["site"], []))
    assert overlaps_of(row.plan) == []
    assert "runs after the site's chain" in admin_client.get("/chains/c1/").text

    assert ensure(functions=FIREWALL, skips_site_chain=True) == "live"
    assert (layers(), relation()) == ([("other",), ("site",), ("c1", "site")], ([], ["site"]))
    assert (Job.objects.count(), alarms()) == (1, {})
    assert "as its owner requested" in admin_client.get("/chains/c1/").text
    ensure(functions=FIREWALL)
    assert relation() == (["site"], [])


@pytest.mark.parametrize("priority", [0, 60])
def test_a_site_chain_of_any_priority_neither_blocks_nor_shadows(box, priority):
    deployed(runnable("site", ("firewall",), priority=priority, match=demand()["match"]))
    managed_live()
    assert (relation(), alarms()) == ((["site"], []), {})
    assert places(chain="rival")[0]["resource"] == "match"


def test_a_managed_chain_can_skip_a_site_chain_of_any_priority(box):
    deployed(runnable("site", ("firewall",), priority=60))
    managed_live(skips_site_chain=True)
    assert layers() == [("site",), ("c1", "site")]


def test_a_second_chain_leaves_the_first_in_force_until_it_is_applied_with_a_skip(box, admin_client):
    deployed(runnable("ips", ("ips",), priority=-1))
    count = runnable("count", ("monitor",), match={"src": "10.1.0.0/16"})
    deployed(count)
    count = chain_update(name="count", definition={**definition_of(count), "skips": ["ips"]}, actor=None)
    assert layers() == [("count",), ("ips",)]
    deployed(count)
    assert layers() == [("count", "ips"), ("ips",)]
    assert "Its traffic bypasses the site's chain" in admin_client.get("/chains/count/").text


def test_a_translating_chain_yields_the_replies_of_chains_that_it_does_not_cover(box):
    deployed(runnable("shop", ("load_balancer",), match={"proto": "tcp"}))
    deployed(runnable("web", ("firewall",), match={"proto": "tcp", "dst_port": [80]}))
    other = deployed(runnable("all", ("firewall",)))
    rules = parse_classifier_spec(classifier_spec()).return_rules
    assert {rule.yields_to for rule in rules} == {(), (other.chain.path,)}


def test_two_chains_cannot_translate_the_same_traffic(box):
    deployed(runnable("edge", ("firewall", "nat")))
    with pytest.raises(InvalidInputError, match="both translate addresses"):
        deployed(runnable("balance", ("load_balancer",)))
    deployed(runnable("direct", ("load_balancer",), skips=["edge"], priority=9))
    assert layers() == [("edge",), ("direct", "edge")]


def test_queries_do_not_grow_with_the_chains(box, django_assert_num_queries):
    deployed(runnable("site", ("firewall",)))
    for port in (1, 2, 3):
        managed_live(port)
    with django_assert_num_queries(6):
        query("chains.status")

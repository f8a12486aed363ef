"""A managed chain runs after the site's chain, unless it asks to skip it."""

import pytest

from apps.chains.formats.device_spec import parse_classifier_spec
from apps.chains.models import Chain
from apps.chains.selectors import overlaps_of
from apps.chains.tasks import reconcile
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.interfaces.contract import StateConflictError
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


def flags():
    spec = classifier_spec()
    return [[rule.get("is_stacked") for rule in spec[name]] for name in ("rules", "return_rules")]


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
    assert (flags(), relation()) == ([[True, None, None], [True, None]], (["site"], []))
    assert [rule.is_stacked for rule in parse_classifier_spec(classifier_spec()).rules].count(True) == 1
    assert overlaps_of(row.plan) == []
    assert "runs after the site's chain" in admin_client.get("/chains/c1/").text

    assert ensure(functions=FIREWALL, skips_site_chain=True) == "live"
    assert (flags(), relation()) == ([[None] * 3, [None] * 2], ([], ["site"]))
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


def test_a_chain_cannot_skip_a_site_chain_that_outranks_it(box):
    deployed(runnable("site", ("firewall",), priority=50))
    managed_live()
    assert places(skips_site_chain=True)[0]["resource"] == "match"
    with pytest.raises(StateConflictError, match="cannot skip"):
        ensure(functions=FIREWALL, skips_site_chain=True)


def test_queries_do_not_grow_with_the_chains(box, django_assert_num_queries):
    deployed(runnable("site", ("firewall",)))
    for port in (1, 2, 3):
        managed_live(port)
    with django_assert_num_queries(6):
        query("chains.status")

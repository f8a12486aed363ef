"""A managed chain runs after the site's chain, unless it asks to skip it or the agent is too old."""

import pytest

from apps.chains.formats.device_spec import parse_classifier_spec
from apps.chains.models import Chain
from apps.chains.selectors import overlaps_of
from apps.chains.services.alarms import stacking_check
from apps.chains.tasks import reconcile
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device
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
    Device.objects.update(agent_version="0.8.2")
    assert places()[0]["reason"].endswith("Update the agent of box to run both chains.")


def test_an_old_agent_bypasses_the_sites_chain_until_it_is_updated(box, admin_client):
    Device.objects.update(agent_version="0.8.2")
    deployed(runnable("site", ("firewall",)))
    until = "until the agent of box is updated"
    assert places()[0]["warnings"] == [f"This traffic will bypass chain site {until}."]
    managed_live()
    assert relation() == ([], ["site"])
    assert alarms() == {"chains.site_chain_bypassed": f"Its traffic bypasses chain site {until}."}
    assert until in admin_client.get("/chains/c1/").text
    Device.objects.update(agent_version="0.9.0")
    assert (relation(), alarms()) == ((["site"], []), {})


def test_queries_do_not_grow_with_the_chains(box, django_assert_num_queries):
    deployed(runnable("site", ("firewall",)))
    for port in (1, 2, 3):
        managed_live(port)
    with django_assert_num_queries(6):
        query("chains.status")
    with django_assert_num_queries(4):
        stacking_check()

"""The stages of an agent update, with every default. ``fleet/test_agent_updates.py`` has a real agent."""

import re

import pytest

from nfvportal.common import wire
from nfvportal.portal.fleet.agent_archive import agent_sha256
from nfvportal.portal.fleet.update_job import PAUSE_S, _stages, outdated_agents
from nfvportal.portal.inventory.models import Device

pytestmark = pytest.mark.slow

URL = "/api/v1/inventory/devices/update-agents/"


def outdated():
    return {device.name for device in outdated_agents()}


def ended(operator, job_id):
    def job():
        found = operator.get(f"jobs/{job_id}")
        return found["state"] not in ("queued", "running") and found

    return operator.wait(job, "the update ends", step_s=20)


def update(operator, **params):
    return ended(operator, operator.start_job(URL, params))


def after_each_update(bed, effect):
    """Call ``effect`` with each agent that has just taken the update."""

    def take(agent):
        def on_update(sha256):
            agent.install(sha256)
            effect(agent)

        return on_update

    for agent in bed.agents.values():
        agent.on_update = take(agent)


@pytest.fixture
def company(bed):
    bed.add_company("b1", "b2", archive="old")
    return bed


def test_all_agents_are_updated_and_each_stage_is_watched(company, operator):
    job_id = operator.start_job(URL)
    company.advance(PAUSE_S - 10)
    assert re.match("stage 1 of 2: watching for 60 s", operator.get(f"jobs/{job_id}")["message"])
    assert len(outdated()) == 2
    assert ended(operator, job_id)["result"] == {"updated": 3}
    assert (outdated(), operator.alarms()) == (set(), [])


@pytest.mark.parametrize(
    ("harm", "error"),
    [
        (
            lambda agent: setattr(agent, "error_of", lambda _: "no nft"),
            "cannot apply its configuration: no nft",
        ),
        (lambda agent: setattr(agent, "is_applying", False), "has not applied"),
        (lambda agent: agent.disconnect(), "did not reconnect"),
    ],
)
@pytest.mark.long(unless=["did not reconnect"])
def test_an_update_that_breaks_an_agent_stops_the_later_stages(company, operator, harm, error):
    after_each_update(company, harm)
    assert re.search(f"stage 1 of 2.*{error}", update(operator)["error"])
    assert len(outdated()) == 2


def test_a_new_alarm_stops_the_later_stages(company, operator):
    company.agents["hq-gw"].install(agent_sha256())
    job_id = operator.start_job(URL, {"stage_size": 1})
    (updated,) = {"b1-gw", "b2-gw"} - outdated()
    company.advance(10)
    with company.link_down(updated.replace("gw", "wan1")):
        assert re.search("stage 1 of 2.*New alarm", ended(operator, job_id)["error"])
    assert len(outdated()) == 1


@pytest.mark.long
def test_an_earlier_stage_is_still_watched(company, operator):
    def effect(agent):
        order.append(agent)
        if len(order) == 2:
            order[0].disconnect()

    order = []
    after_each_update(company, effect)
    error = update(operator, stage_size=1)["error"]
    assert re.search(f"stage 2 of 3.*{order[0].name.removesuffix('-gw')}", error)
    assert len(outdated()) == 1


@pytest.mark.long
def test_an_agent_that_keeps_restarting_stops_it(company, operator):
    job_id = operator.start_job(URL)
    (updated,) = company.agents.keys() - outdated()
    for _ in range(2):
        company.advance(10)
        company.agents[updated].restart()
    assert f"The agent of {updated} keeps restarting" in ended(operator, job_id)["error"]


@pytest.mark.long
def test_earlier_faults_do_not_stop_it_even_if_described_differently(company, operator):
    for agent in company.agents.values():
        agent.error_of = lambda _, agent=agent: f"{agent.archive} has no nft"
        agent.restart()
    company.settle()
    assert operator.role_states(operator.device_id("b1-gw")) == {"wan.gateway": "failed: old has no nft"}
    assert update(operator)["result"] == {"updated": 3}


@pytest.mark.long
def test_the_alarm_of_a_held_agent_does_not_stop_its_update(company, operator):
    for agent in company.agents.values():
        agent.version = "0.11.0"
        agent.restart()
    operator.wait(operator.alarms, "the agents are reported as held", step_s=30)
    assert update(operator)["result"] == {"updated": 3}
    operator.wait(lambda: not operator.alarms(), "the alarms close", step_s=30)


@pytest.mark.long
def test_a_device_that_goes_offline_before_its_stage_is_skipped(bed, operator):
    for site in ("north", "south"):
        operator.add_site(name=site)
        bed.enrol(f"{site}-gw", archive="old")
    job_id = operator.start_job(URL)
    (waiting,) = outdated()
    bed.agents[waiting].disconnect()
    job = ended(operator, job_id)
    assert (job["result"], job["message"]) == ({"updated": 1}, "1 updated; 1 offline, and not updated")


def test_a_rejected_update_names_the_reason_at_once(company, operator):
    for agent in company.agents.values():
        agent.on_update = lambda _, agent=agent: agent.report(wire.UPDATE_REJECTED, reason=["no space"])
    job_id = operator.start_job(URL)
    company.advance(5)
    assert "rejected the update: no space" in operator.get(f"jobs/{job_id}")["error"]


@pytest.mark.long
def test_a_cancelled_update_starts_no_further_stage(company, operator):
    job_id = operator.start_job(URL)
    assert operator.start_job(URL) == job_id
    assert job_id in operator.page("/devices/")
    operator.call(f"jobs/{job_id}/cancel")
    assert (ended(operator, job_id)["state"], len(outdated())) == ("cancelled", 2)
    assert URL in operator.page("/devices/")
    assert operator.start_job(URL) != job_id


@pytest.mark.long
def test_a_bad_update_reaches_only_the_standby_of_two_gateways(company, operator):
    operator.call("inventory/devices", name="b1-standby", site="b1", kind="gateway")
    Device.objects.filter(name="b1-standby").update(standby_for=operator.device_id("b1-gw"))
    standby = company.enrol("b1-standby", archive="old")
    after_each_update(company, lambda agent: agent.disconnect())
    assert f"{standby.name}: did not reconnect" in update(operator)["error"]
    assert outdated() == {"hq-gw", "b1-gw", "b2-gw"}


@pytest.mark.long
def test_an_alarm_from_the_agents_own_restart_gets_time_to_close(company, operator):
    for name in ("hq-gw", "b2-gw"):
        company.agents[name].install(agent_sha256())
    agent, offers = company.agents["b1-gw"], []
    agent.on_update = offers.append
    job_id = operator.start_job(URL)
    with company.cut_off("b1"):
        operator.wait(operator.alarms, "the headquarters misses the slow gateway")
        agent.archive = offers[0]
    assert ended(operator, job_id)["result"] == {"updated": 1}


@pytest.mark.long
def test_each_attempt_begins_with_another_device_and_checks_its_input(company, operator):
    """Otherwise a device that cannot update would keep all the others from it."""
    assert "stage_size" in str(operator.post(URL, {"stage_size": 0}, status=400))
    assert len({tuple(_stages(1)[0]) for _ in range(40)}) > 1

"""Chains on demand, through their public interfaces and real jobs. A thread plays the agents."""

import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
from django.db import connection
from django.utils import timezone

from apps.chains.mapping import definition_of
from apps.chains.models import Chain
from apps.chains.services import deployments, managed
from apps.chains.services.chains import chain_delete, chain_update
from apps.chains.services.plans import usage_of_others
from apps.chains.services.telemetry import classifier_samples_ingest
from apps.chains.tasks import reconcile
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.events.models import Event
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device
from nfvportal.portal.inventory.seeds import seed_demo
from nfvportal.portal.jobs import services as jobs
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from tests.support.chains import PARAMS, box_make, classifier_columns, deployed, runnable
from tests.support.interfaces import act, check_event, query, undo
from tests.unit.chains.managed_chains import CORE_BPS, ensure, places, status
from tests.unit.chains.managed_chains import box as box
from tests.unit.chains.mock_agents import Agents

pytestmark = pytest.mark.slow


def release():
    return act("chains.release", chain="c1", owner="test").output["state"]


def state_after_jobs():
    for _ in range(4):
        Job.objects.update(heartbeat_at=timezone.now() - timedelta(minutes=1))
        for job in Job.objects.filter(finished_at=None):
            run_job(str(job.pk))
    assert not Job.objects.filter(finished_at=None).exists()
    return status()["state"]


def installed_paths():
    marked_reconcile()
    return [len(state.spec["paths"]) for state in DesiredState.objects.all()]


def test_only_attachment_points_that_see_the_traffic_are_places(box):
    box_make("outbound", "hq")
    box_make("front", "hq", server_prefixes=["2001:db8::/32", "10.2.0.0/24"])
    box_make("other-servers", "hq", server_prefixes=["10.3.0.0/24"])
    box_make("inbound", "branch", server_prefixes=["10.0.0.0/8"])
    Device.objects.filter(name="box").update(status="offline")
    assert [(one["attachment"], one["resource"]) for one in places()] == [("front", ""), ("box", "device")]
    with pytest.raises(InvalidInputError, match="server_prefixes"):
        box_make("wrong", server_prefixes=["10.2.0.1/24"])


@pytest.mark.parametrize(("topology", "expected"), [("demo", "dc-classifier"), ("edge", "branch-edge")])
def test_lab_topologies_have_a_place(db, settings, tmp_path, topology, expected):
    settings.LAB_TOPOLOGY = topology
    seed_demo(tmp_path, topology)
    Device.objects.update(status="online")
    assert [one["attachment"] for one in places() if one["fits"]] == [expected]


def test_cpu_is_reserved_before_the_chain_is_live(box):
    assert ensure(cores=1.5) == ensure(cores=1.5) == "deploying"
    assert Job.objects.count() == 1
    assert usage_of_others("manual") == {"box": pytest.approx(1.5)}
    assert places(cores=1.8)[0]["fits"], "a chain does not compete with itself"
    assert not places(cores=1.8, reserved_cores={"box": 0.3})[0]["fits"]
    (place,) = places(port=2, cores=0.6)
    assert (place["resource"], place["needed_cores"], place["free_cores"]) == pytest.approx(("cpu", 0.6, 0.5))
    assert place["max_rate_bps"] == pytest.approx(0.5 * CORE_BPS, rel=0.02)
    assert ensure(port=2, rate_bps=place["max_rate_bps"]) == "deploying"


@pytest.mark.parametrize(
    ("fields", "field"),
    [
        ({"functions": []}, "functions"),
        ({"functions": [{"type": "monitor"}, {"type": "monitor"}, {"type": "nope"}]}, "functions[2].type"),
        ({"functions": [{"type": "nat"}]}, "functions[0].params"),
        ({"functions": [{"type": "vpn", "params": PARAMS["vpn"]}]}, "functions[0].params"),
        ({"match": {"dscp": 46}}, "match"),
        ({"chain": "new"}, "chain"),
    ],
)
def test_errors_name_the_input(box, fields, field):
    with pytest.raises(InvalidInputError) as raised:
        places(**fields)
    assert raised.value.field.startswith(field)


def test_chains_of_users_and_of_owners_stay_apart(box):
    deployed(runnable("c1", ("monitor",)))
    with pytest.raises(StateConflictError, match="not managed by test"):
        ensure()
    assert (release(), status()["state"]) == ("absent", "live")
    assert places(port=2, skips_site_chain=True)[0]["warnings"] == ["This traffic will bypass chain c1."]
    ensure(port=2)
    assert places(port=2, chain="rival")[0]["resource"] == "match"
    with pytest.raises(InvalidInputError, match="managed by test"):
        chain_delete(name="c2", actor=None)
    with pytest.raises(InvalidInputError, match="managed by test"):
        chain_update(name="c2", definition=definition_of(Chain.objects.get(name="c2")), actor=None)


def test_hold_delays_and_cancellation_fails(box):
    hold = act("chains.hold_changes", reason="freeze")
    assert (ensure(), release(), ensure(), Job.objects.count()) == ("deploying", "absent", "deploying", 0)
    undo(hold)
    reconcile()
    jobs.job_cancel(job=Job.objects.get(), user=None)
    reconcile()
    assert (status()["state"], usage_of_others("manual")) == ("failed", {})
    assert ensure() == "deploying"


def test_status_measures_latency_and_loss(box, django_assert_num_queries):
    ensure()
    ensure(port=2)
    live, now_s = deployed(Chain.objects.get(name="c1")), time.time()
    for age_s, count, dropped, lost in ((2, 100, 0, 7), (1, 300, 50, 17)):
        counters = {"out": [count - dropped - lost], "dropped": [dropped], "timed_out": [lost]}
        classifier_samples_ingest(columns=classifier_columns(live, now_s - age_s, count, **counters))
    with django_assert_num_queries(6):
        first, second = query("chains.status", owner="test", window_s=300)["chains"]
    assert (first["loss_ratio"], first["latency_p99_ms"], first["site"]) == (0.05, 0.9, "branch")
    assert (second["state"], second["loss_ratio"]) == ("deploying", None)
    Device.objects.update(status="offline")
    assert status()["fault"] == "The agent of box is offline."


def test_loss_includes_the_frames_that_the_attachment_point_could_not_read(box):
    ensure()
    live, now_s = deployed(Chain.objects.get(name="c1")), time.time()
    for age_s, count, unread in ((2, 100, 5), (1, 196, 9)):
        columns = classifier_columns(live, now_s - age_s, count, out=[count], unread=[unread])
        classifier_samples_ingest(columns=columns)
    assert status()["loss_ratio"] == 0.04


@pytest.mark.django_db(transaction=True)
def test_concurrent_requests_do_not_overbook(box):
    def attempt(port):
        try:
            return ensure(port=port, cores=0.6)
        except StateConflictError:
            return "rejected"
        finally:
            connection.close()

    with ThreadPoolExecutor(6) as pool:
        assert list(pool.map(attempt, range(1, 7))).count("deploying") == 3


@pytest.mark.django_db(transaction=True)
def test_last_call_wins_and_a_failed_change_keeps_the_old_version(box):
    with Agents() as agents:
        assert (ensure(), release(), state_after_jobs()) == ("deploying", "removing", "absent")
        assert (ensure(), state_after_jobs(), ensure()) == ("deploying", "live", "live")
        assert (release(), ensure(), state_after_jobs()) == ("removing", "deploying", "live")
        ensure(cores=0.2)
        agents.refuses = "chains.server"
        assert state_after_jobs() == "failed"
    assert "no room" in status()["error"]
    assert usage_of_others("manual") == {"box": pytest.approx(0.1)}
    Device.objects.update(status="offline")
    assert ensure() == ensure() == "live"
    check_event(Event.objects.get(type="chains.released"))


@pytest.mark.django_db(transaction=True)
def test_worker_dies_after_each_step(box, monkeypatch):
    def die_after(module, name):
        step = getattr(module, name)

        def dying(*args, **kwargs):
            step(*args, **kwargs)
            raise SystemExit

        with monkeypatch.context() as patch:
            patch.setattr(module, name, dying)
            with pytest.raises(SystemExit):
                state_after_jobs()

    monkeypatch.setattr(jobs, "ATTEMPTS_MAX", 10)
    with Agents():
        for call, steps, outcome in (
            (ensure, ("deployment_begin", "deployment_activate", "deployment_finish"), "live"),
            (release, ("removal_begin", "removal_finish"), "absent"),
        ):
            call()
            for name in steps:
                die_after(deployments, name)
            die_after(managed, "_job_done")
            assert state_after_jobs() == outcome
    assert installed_paths() == [0, 0]
    assert list(Job.objects.values_list("state", flat=True)) == ["succeeded"] * 2

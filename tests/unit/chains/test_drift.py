"""Drift: a burst is none, a lasting change is proposed once (or applied), with figures as they were measured."""

from itertools import pairwise
from typing import Any

import pytest
from django.contrib.auth.models import AnonymousUser
from django.utils import timezone

from apps.chains.engine.chain import CostConstants
from apps.chains.mapping import planned_chain
from apps.chains.models import Chain, NfType, Plan
from apps.chains.selectors import chain_snapshot
from apps.chains.services import plans
from apps.chains.services.calibration import comparison_of, constants_now, measured_of
from apps.chains.services.drift import drift_check
from apps.chains.services.plans import plan_make
from apps.chains.tasks import replan
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.jobs import services as jobs
from nfvportal.portal.jobs.models import Job
from tests.support.chains import deployed, runnable
from tests.support.devices import device_id
from tests.unit.chains.measurements import measure

pytestmark = [pytest.mark.django_db, pytest.mark.slow]
Devices = dict[str, Device]


@pytest.fixture(autouse=True)
def _no_worker(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(jobs, "enqueue", lambda job: None)


def forget_graphs(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let every plan of the portal's own count as another graph."""
    anew = plans.plan_anew
    monkeypatch.setattr("apps.chains.services.drift.plan_anew", lambda **more: anew(**{**more, "known": ()}))


def test_what_goes_as_planned_is_no_drift(fabric: Devices) -> None:
    row = deployed(runnable())
    measure(row, 1000)
    replan()
    assert Plan.objects.count() == 1
    assert not Event.objects.filter(type="chains.plan_proposed").exists()


def test_measured_times_agree_with_the_plan_they_were_made_from(fabric: Devices) -> None:
    row = deployed(runnable())
    measure(row, 1000)
    measured = measured_of(row)
    assert measured.rate_pps == pytest.approx(1000, rel=0.01)
    assert measured.services_us == pytest.approx((80, 15, 20, 20), rel=1e-6)
    assert measured.latency_us_p50 == 250.0


def test_a_queue_is_not_taken_for_a_slow_function(fabric: Devices) -> None:
    row = deployed(runnable())
    measure(row, 2000, queue_us=500_000)
    assert measured_of(row).services_us == pytest.approx((80, 15, 20, 20), rel=0.01)


def tell_trial(server: str, figures: dict[str, object]) -> None:
    Event.objects.create(
        type="chains.trial.state", device_id=device_id(server), at=timezone.now(), data=figures
    )


def test_the_first_plan_has_the_median_of_the_servers_newest_trials(fabric: Devices) -> None:
    for server, hop_us in ((1, 900), (1, 10), (2, 12), (3, 50)):
        tell_trial(
            f"dc-server-{server}", {"hop_us": hop_us, "vpn.service_us_p50": 40, "vpn.local_hop_us": 700}
        )
    tell_trial("dc-classifier", {"hop_us": 900})
    plan = plan_make(chain=runnable())
    vpn, monitor, *_ = planned_chain(plan).nfs
    assert plan.content["constants"]["hop_us"] == 12
    assert (vpn.service.mean_us, monitor.service.mean_us) == (pytest.approx(47.25, abs=0.01), 15)
    assert 740 < plan.content["prediction"]["p50_us"] < 900


def test_a_trial_gives_parallel_blocks_the_cost_of_a_wake_up(fabric: Devices) -> None:
    chain = runnable(types=("ids", "dpi"))
    assert plan_make(chain=chain).content["obligations"]
    tell_trial("dc-server-1", {"local_hop_us": 200, "ids.service_us_p50": 20, "dpi.service_us_p50": 20})
    plan = plan_make(chain=chain).content
    assert (plan["constants"]["wake_us"], plan["obligations"]) == (200, [])


def test_trials_neither_overrule_the_operator_nor_bring_nonsense_in(fabric: Devices) -> None:
    nonsense = {"hop_us": -1, "local_hop_us": "soon", "margin_ratio": 1, "firewall.local_hop_us": 1e300}
    tell_trial("dc-server-1", {**nonsense, "vpn.service_us_p50": 40})
    NfType.objects.filter(slug="vpn").update(service={"mean_us": 7})
    plan = plan_make(chain=runnable())
    assert CostConstants(**plan.content["constants"]) == CostConstants()
    assert [(nf.service.mean_us, nf.local_hop_us) for nf in planned_chain(plan).nfs][::2] == [
        (7, None),
        (20, None),
    ]


@pytest.mark.parametrize(("rate_pps", "factor", "mean_us"), [(100, 2, None), (100, 10, 800), (6000, 2, 160)])
def test_a_rested_function_is_no_slow_one(
    fabric: Devices, rate_pps: int, factor: int, mean_us: int | None
) -> None:
    tell_trial("dc-server-1", {"vpn.local_hop_us": 100})
    row = deployed(runnable())
    measure(row, rate_pps, vpn=factor)
    assert measured_of(row).services_us[0] == pytest.approx(mean_us)


def test_lasting_change_is_proposed_once_with_what_was_measured(
    fabric: Devices, monkeypatch: pytest.MonkeyPatch
) -> None:
    row = deployed(runnable())
    forget_graphs(monkeypatch)
    measure(row, 3000, monitor=4.0)
    for _ in range(3):
        replan()
    assert Plan.objects.count() == 2
    plan = Plan.objects.first()
    assert plan is not None
    assert "rate is 3000 packets/s, planned 1000" in plan.reason
    assert "monitor takes 60.0 us, planned 15.0" in plan.reason
    chain = planned_chain(plan)
    assert chain.rate_pps == pytest.approx(3000, rel=0.01)
    assert chain.nfs[1].service.mean_us == pytest.approx(60.0)
    assert Event.objects.get(type="chains.plan_proposed").data == {"plan": plan.pk, "reason": plan.reason}
    assert not Job.objects.exists()


def test_burst_is_no_drift(fabric: Devices) -> None:
    row = deployed(runnable())
    measure(row, 1000, seconds=30)
    measure(row, 9000, seconds=4, later_s=5)
    assert drift_check(row.chain) is None


def test_chain_that_says_so_is_changed_at_once(fabric: Devices, monkeypatch: pytest.MonkeyPatch) -> None:
    forget_graphs(monkeypatch)
    row = deployed(runnable(replan="apply"))
    measure(row, 3000)
    replan()
    job = Job.objects.get()
    assert (job.kind, job.params["plan"]) == ("chains.apply", Plan.objects.latest("id").pk)
    assert not Event.objects.filter(type="chains.plan_proposed").exists()


def test_no_plan_is_kept_that_differs_in_nothing(fabric: Devices, monkeypatch: pytest.MonkeyPatch) -> None:
    row = deployed(runnable())
    for number, rate_pps in enumerate((1600, 1000, 1600)):
        measure(row, rate_pps, later_s=20 * number)
        replan()
    roots = [plan.content["root"] for plan in Plan.objects.order_by("id")]
    assert all(one != other for one, other in pairwise(roots))
    monkeypatch.setattr("apps.chains.services.drift.plan_anew", None)
    assert drift_check(Chain.objects.get()) is None, "what was judged is not judged again"


def test_what_the_portal_proposes_does_not_hide_the_operator_s_plan(
    fabric: Devices, monkeypatch: pytest.MonkeyPatch
) -> None:
    row = deployed(runnable())
    asked = plan_make(chain=row.chain)
    forget_graphs(monkeypatch)
    measure(row, 3000)
    replan()
    newest = Plan.objects.latest("id")
    assert (newest.is_automatic, newest.pk > asked.pk) == (True, True)
    assert chain_snapshot(AnonymousUser(), "chain:web-vpn")["plan"]["id"] == asked.pk


@pytest.mark.parametrize("case", ["off", "idle", "changing", "little"])
def test_when_nothing_is_compared(case: str, fabric: Devices) -> None:
    row = deployed(runnable(replan="off" if case == "off" else "propose"))
    measure(row, 1 if case == "idle" else 5000, seconds=3 if case == "little" else 20)
    if case == "changing":
        row.chain.deployments.update(status="applying")
    assert drift_check(row.chain) is None
    assert Plan.objects.count() == 1


def test_constants_are_calibrated_and_stored_with_the_next_plan(fabric: Devices) -> None:
    row = deployed(runnable())
    assert constants_now("web-vpn") == CostConstants(**row.plan.content["constants"])
    measure(row, 1000, p50_us=2000.0)
    constants = constants_now("web-vpn")
    assert constants.hop_us > 300
    has_block = "parallel" in str(row.plan.content["root"])
    assert not has_block or constants.mirror_us == pytest.approx(3.0 - 2 * constants.mirror_branch_us)
    plan = plan_make(chain=row.chain)
    assert plan.content["constants"]["hop_us"] == pytest.approx(constants.hop_us)
    # What was calibrated predicts what was measured.
    assert plan.content["prediction"]["p50_us"] == pytest.approx(2000.0, rel=0.1)


def test_a_tail_that_queues_do_not_explain_is_part_of_the_next_prediction(fabric: Devices) -> None:
    row = deployed(runnable())
    assert row.plan.content["constants"]["tail_us"] == 0
    measure(row, 1000, p50_us=2000.0, p99_us=20_000.0)
    plan = plan_make(chain=row.chain)
    assert plan.content["constants"]["tail_us"] > 15_000
    # In whichever graph: pauses of a machine spare none.
    for which in ("prediction", "sequential"):
        assert plan.content[which]["p99_us"] == pytest.approx(20_000.0, rel=0.1)


def test_operator_s_own_times_are_kept(fabric: Devices) -> None:
    chain = runnable()
    row = deployed(chain)
    measure(row, 1000, monitor=3.0, firewall=3.0)
    definition: dict[str, Any] = dict(chain.definition)
    definition["nfs"] = [dict(nf) for nf in definition["nfs"]]
    definition["nfs"][1]["service"] = {"mean_us": 7.0, "scv": 0.0, "is_waiting": False}
    Chain.objects.update(definition=definition, version=2)
    nfs = planned_chain(plan_make(chain=chain)).nfs
    assert (nfs[1].service.mean_us, nfs[2].service.mean_us) == (7.0, pytest.approx(60.0))


def test_comparison_has_prediction_beside_measurement(fabric: Devices) -> None:
    row = deployed(runnable())
    measure(row, 1000)
    comparison = comparison_of(row)
    assert comparison["p50_us"] == {
        "predicted": row.plan.content["prediction"]["p50_us"], "measured": 250.0,
    }  # fmt: skip
    assert comparison["rate_pps"]["planned"] == 1000.0
    assert [service["measured_us"] for service in comparison["services"]] == pytest.approx([80, 15, 20, 20])
    assert plans.usage_of_others("other")

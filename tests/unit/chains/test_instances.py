"""What keeps connections alive in the portal's plans: NFs stay on their servers, and surplus instances drain."""

import pytest
from django.utils import timezone

from apps.chains.engine.hybrid import leaves
from apps.chains.mapping import definition_of, planned_chain, planned_routes
from apps.chains.services.calibration import active_deployment
from apps.chains.services.chains import chain_update
from apps.chains.services.nf_health import nf_health_record
from apps.chains.services.plans import plan_make
from apps.chains.services.scaling import scaled_plan
from apps.chains.specs import classifier_spec, server_spec
from apps.chains.tasks import check_load
from nfvportal import __version__
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.jobs import services as jobs
from nfvportal.portal.jobs.models import Job
from tests.support.chains import deployed, runnable


@pytest.fixture
def live(fabric, monkeypatch):
    monkeypatch.setattr(jobs, "enqueue", lambda job: None)
    return deployed(runnable("edge", nfs=[{"name": "nat", "type": "nat"}], instances=2))


def servers(plan):
    return [leaf.server for root, _ in planned_routes(plan) for leaf in leaves(root)]


def report(server, instance, **said):
    data = {"nfs": {f"edge/{instance}": {"type": "nat", **said}}}
    device = Device.objects.get(name=server)
    nf_health_record(
        event=Event.objects.create(
            type="chains.nf_health.state", at=timezone.now(), device_id=device.pk, data=data
        )
    )


def test_an_instance_that_is_starting_may_have_connections(live):
    Device.objects.update(agent_version=__version__)
    report(servers(live.plan)[1], "nat.2")
    assert len(servers(scaled_plan(live, 1))) == 2


def test_a_surplus_instance_drains_until_it_is_idle(live):
    first, second = servers(live.plan)
    report(second, "nat.2", is_idle=False)
    plan = scaled_plan(live, 1)
    assert (planned_chain(plan).instances, servers(plan), set(plan.content["split"]["buckets"])) == (
        1,
        [first, second],
        {0},
    )
    deployed(live.chain, plan)
    check_load()
    assert not Job.objects.filter(kind="chains.apply").exists()
    assert servers(scaled_plan(active_deployment("edge"), 2)) == [first, second]
    report(second, "nat.2", is_idle=True)
    for _ in range(2):
        check_load()
    (job,) = Job.objects.filter(kind="chains.apply")
    assert servers(live.chain.plans.get(pk=job.params["plan"])) == [first]


def test_an_nf_with_connections_stays_on_its_server_unless_it_is_pinned(live):
    original = definition_of(live.chain)

    def plan_with(**more):
        definition = {**original, "instances": 1, "nfs": [original["nfs"][0] | more]}
        return plan_make(chain=chain_update(name="edge", definition=definition, actor=None))

    for server in reversed(servers(live.plan)):
        deployed(live.chain, plan_with(pinned_server=server))
        assert servers(plan_with()) == [server]


def test_instances_divide_the_pool(live):
    def pools():
        split = classifier_spec(Device.objects.get(name="dc-classifier"))["paths"][0]["split"]
        params = [
            server_spec(Device.objects.get(name=name))["nfs"][0]["params"] for name in servers(live.plan)
        ]
        return split.get("pool"), [(one.get("pool_part"), one.get("pool_parts")) for one in params]

    assert pools() == ({"public": "203.0.113.5", "port_low": 1024, "size": 64_512}, [(0, 2), (1, 2)])


@pytest.mark.parametrize(
    ("field", "kind"),
    [
        ("table", "table_filling"),
        ("backends", "backend_down"),
        ("all_backends", "all_backends_down"),
        ("export", "export_failed"),
    ],
)
def test_a_reported_problem_is_an_alarm_while_it_lasts(live, field, kind):
    server = servers(live.plan)[0]
    for message, expected in (
        ("has a problem", [(f"chains.{kind}", f"nat on {server} has a problem.")]),
        ("", []),
    ):
        report(server, "nat", **{field: message})
        assert list(Alarm.objects.filter(lasts=True).values_list("kind", "words")) == expected

"""Alarms of chains: what lasts, what a network function does wrongly, and what an older portal left open."""

import time
import uuid
from datetime import timedelta
from typing import Any

import pytest
from django.utils import timezone

from apps.chains.engine.plane.return_path import return_number
from apps.chains.mapping import definition_of
from apps.chains.models import Deployment
from apps.chains.selectors import overlaps_of
from apps.chains.services.alarms import undeclared_write_record
from apps.chains.services.chains import chain_delete, chain_update
from apps.chains.services.deployments import (
    deployment_activate,
    deployment_begin,
    deployment_finish,
    removal_begin,
    removal_finish,
)
from apps.chains.tasks import ingest_classifier_samples, ingest_server_samples
from nfvportal.portal.alarms import services
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import alarm_data, alarm_list, open_alarms
from nfvportal.portal.inventory.models import Device
from tests.support.chains import (
    agent_event,
    classifier_columns,
    deployed,
    nf_type,
    plan_of,
    runnable,
    server_columns,
)

pytestmark = pytest.mark.slow

Devices = dict[str, Device]


def opened(row: Deployment, slow: Any, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Let 200 seconds pass, those of ``slow`` above the target; return in which of them an alarm was open."""
    start, found = timezone.now(), []
    for second in range(200):
        now = start + timedelta(seconds=second)
        monkeypatch.setattr(timezone, "now", lambda now=now: now)
        p99_us = 5000.0 if second in slow else 900.0
        ingest_classifier_samples(
            "dc-classifier", classifier_columns(row, now.timestamp(), latency_us_p99=[p99_us])
        )
        services.alarms_sweep()
        if open_alarms().exists():
            found.append(second)
    return found


@pytest.mark.django_db
def test_a_target_missed_for_a_minute_is_one_alarm(fabric: Devices, monkeypatch: pytest.MonkeyPatch) -> None:
    row = deployed(runnable(slo_p99_ms=2.0))
    slow = {second for second in range(10, 100) if second % 10}  # now and then a good second changes nothing
    found = opened(row, slow, monkeypatch)
    assert found == list(range(found[0], found[-1] + 1))
    assert (70 <= found[0] <= 80, 160 <= found[-1] <= 170) == (True, True)
    alarm = alarm_data(alarm_list().get())
    assert (alarm["page"], alarm["data"]["target_ms"]) == (f"/chains/{row.chain.name}/", 2.0)


@pytest.mark.django_db
def test_bursts_of_a_busy_machine_are_no_alarm(fabric: Devices, monkeypatch: pytest.MonkeyPatch) -> None:
    row = deployed(runnable(slo_p99_ms=2.0))
    bursts = {second for start in range(0, 200, 40) for second in range(start, start + 20)}
    assert opened(row, bursts, monkeypatch) == []


@pytest.mark.django_db
def test_undeclared_write_is_an_alarm_until_a_deployment_answers_it(fabric: Devices) -> None:
    """Also when it is told while the deployment goes live: a function tells each field once."""
    chain = runnable()
    row = deployed(chain)
    event = agent_event(
        "chains.undeclared_write", path=row.chain.path, epoch=1, nf="monitor", field="ip_dst", packet_id=7
    )
    for _ in range(2):
        undeclared_write_record(event=event)
    alarm = open_alarms().get()
    assert (alarm.key, alarm.data["packet_id"]) == (f"chain:{chain.pk}/monitor:ip_dst", 7)
    deployed(chain)
    assert open_alarms().exists()
    declare("monitor", "ip_dst")
    deployed(chain)
    undeclared_write_record(event=event)
    undeclared_write_record(event=agent_event("chains.undeclared_write", path="x"))
    assert not open_alarms().exists()
    row = deployment_begin(plan_id=plan_of(chain).pk, job_id=uuid.uuid4(), actor=None)
    deployment_activate(row)
    undeclared_write_record(
        event=agent_event("chains.undeclared_write", nf="web-vpn/monitor", field="ip_tos")
    )
    deployment_finish(row, {})
    assert open_alarms().exists()


def declare(slug: str, field: str) -> None:
    """Let a type write a field."""
    row = nf_type(slug)
    row.profile = {**row.profile, "writes": [*row.profile.get("writes", []), field]}
    row.save()


@pytest.mark.django_db
def test_suspects_of_a_merge_are_named_and_odd_names_do_no_harm(fabric: Devices) -> None:
    row = deployed(runnable())
    merge = {"path": row.chain.path, "epoch": 1, "nf_indexes": [1, 2, 99], "field": "ip_ttl"}
    undeclared_write_record(event=agent_event("chains.undeclared_write", **merge))
    undeclared_write_record(event=agent_event("chains.undeclared_write", nf="web-vpn/vpn", field="a/b"))
    thing = f"chain:{row.chain_id}"
    assert set(open_alarms().values_list("key", flat=True)) == {
        f"{thing}/monitor or firewall:ip_ttl",
        f"{thing}/vpn:a b",
    }


@pytest.mark.django_db
def test_a_chain_that_is_removed_has_no_alarms(fabric: Devices) -> None:
    row = deployed(runnable())
    undeclared_write_record(event=agent_event("chains.undeclared_write", nf="web-vpn/vpn", field="ip_tos"))
    assert open_alarms().exists()
    removal = removal_begin(chain=row.chain, actor=None)
    assert removal is not None
    removal_finish(removal)
    assert not open_alarms().exists()
    chain_delete(name=row.chain.name, actor=None)


@pytest.mark.django_db
def test_a_chain_whose_packets_all_go_elsewhere_is_told_before_and_after(fabric: Devices) -> None:
    deployed(runnable("first", ("monitor", "firewall")))
    second = runnable("second", ("monitor",), match={"src": "10.0.0.0/8"})
    assert overlaps_of(plan_of(second)) == [
        "Traffic that matches both passes second, and then first; it is not offloaded"
    ]
    urgent = runnable("third", ("monitor",), priority=1)
    deployed(urgent)
    assert not Alarm.objects.filter(kind="chains.overshadowed").exists()
    urgent = chain_update(name="third", definition={**definition_of(urgent), "skips": ["first"]}, actor=None)
    plan = plan_of(urgent)
    assert overlaps_of(plan) == ["Traffic of third skips monitor, firewall of first"]
    deployed(urgent, plan)
    alarm = Alarm.objects.get(kind="chains.overshadowed", lasts=True)
    assert (alarm.subject, alarm.words) == ("first", "third matches all its traffic, and is set to skip it.")
    removal_begin(chain=urgent, actor=None)
    removal_finish(Deployment.objects.get(chain=urgent, status="live"))
    assert not Alarm.objects.filter(kind="chains.overshadowed", lasts=True).exists()


@pytest.mark.django_db
def test_a_function_that_packets_enter_and_never_leave_is_named(fabric: Devices) -> None:
    """As a process that somebody stopped; one that drops all or has nothing to do is well."""
    row = deployed(runnable())
    device = fabric[row.servers[0]]
    start_s = time.time() - 60

    def named_after(*seconds: tuple[int, int, int, int]) -> set[str]:
        nonlocal start_s
        for into, out, drop, queue in seconds:
            start_s += 1
            told = {"in": into, "out": out, "drop": drop, "queue": queue}
            columns = server_columns(row, start_s, **{name: [value] * 2 for name, value in told.items()})
            ingest_server_samples(device.pk, columns)
        lasting = Alarm.objects.filter(kind="chains.function_silent", lasts=True)
        return {alarm.words.partition(" ")[0] for alarm in lasting}

    assert named_after((100, 90, 10, 0)) == set()
    assert named_after(*[(100, 90, 10, 0)] * 5) == set(), "idle"
    assert named_after(*[(110 + at, 90, 20 + at, 0) for at in range(5)]) == set(), "drops all"
    assert named_after(*[(115 + at, 90, 24, 0) for at in range(5)]) == set(), "behind one that drops all"
    assert named_after(*[(120 + at, 90, 24, 6 + at) for at in range(5)]) == {"vpn"}
    assert named_after(*[(124, 90, 24, 10)] * 2) == {"vpn"}, (
        "nothing more comes, and what is inside stays there"
    )
    assert named_after((130, 106, 24, 0)) == set()


@pytest.mark.django_db
def test_a_function_that_answers_in_one_direction_is_well(fabric: Devices) -> None:
    """Replies may be rare while its process is busy with what goes there."""
    row = deployed(runnable())
    there, back, start_s = row.chain.path or 0, return_number(row.chain.path or 0), time.time() - 60
    for second in range(10):
        counts = [100 + second, 7]
        columns = server_columns(row, start_s + second, **{"in": counts, "out": counts, "queue": [3, 3]})
        names = {
            "path": [there, back],
            "operator": [1, 1],
            "kind": ["nf"] * 2,
            "nf": ["web-vpn/firewall"] * 2,
        }
        ingest_server_samples(fabric[row.servers[0]].pk, columns | names)
    assert not Alarm.objects.filter(kind="chains.function_silent").exists()

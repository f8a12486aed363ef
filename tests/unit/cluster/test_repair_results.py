"""Preconditions and results of repairs, from stored reports."""

from dataclasses import asdict, replace
from datetime import timedelta

import pytest
from django.contrib.auth.models import AnonymousUser
from django.utils import timezone

from apps.cluster.engine.diagnosis import diagnose
from apps.cluster.engine.repair_results import RepairReport
from apps.cluster.engine.repairs import RepairKind, repairs
from apps.cluster.engine.values import Finding, FindingKind
from apps.cluster.mapping import snapshot_of
from apps.cluster.models import Cluster
from apps.cluster.selectors import ClusterLine, cluster_line, cluster_list
from apps.cluster.services.relays import relays_apply
from apps.cluster.services.repairs import cluster_repair
from apps.cluster.specs import member_spec
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device

pytestmark = pytest.mark.django_db


def reports_set(cluster: Cluster, *, is_cut: bool, second: RepairReport | None = None) -> None:
    """Cut or join ctl-1 and ctl-2. Only ctl-2 can have an agent that verifies repairs."""
    cut, now = {"ctl-1", "ctl-2"} if is_cut else set(), timezone.now()
    cluster.reports.all().delete()
    for member in cluster.members.all():
        peers = {one.name for one in cluster.members.all()} - {member.name}
        cluster.reports.create(
            device=Device.objects.get(name=member.name),
            url=member.url,
            told={"repair": asdict(second)} if second and member.name == "ctl-2" else {},
            paths={peer: ["down" if {peer, member.name} == cut else "up", True, 1.0] for peer in peers},
            at=now + timedelta(minutes=5),
            changed_at=now,
        )
    cluster.members.filter(name="ctl-2").update(leader="" if is_cut else "ctl-1")


def advanced() -> ClusterLine:
    Cluster.objects.update(read_at=timezone.now())
    cluster_repair(cluster_id=Cluster.objects.get().pk)
    return cluster_line(cluster_list().get())


def relay() -> None:
    relays_apply(cluster=cluster_list().get(), actor=AnonymousUser())


@pytest.mark.slow
def test_a_relay_names_its_unmet_preconditions(cluster: Cluster) -> None:
    reports_set(cluster, is_cut=True, second=RepairReport(cannot_relay="iproute2 is not installed"))
    with pytest.raises(InvalidInputError, match=r"iproute2 is not installed \(ctl-2\)"):
        relay()
    reports_set(cluster, is_cut=True)
    cluster.members.filter(name="ctl-5").update(address="five.example")
    with pytest.raises(InvalidInputError, match="must be IPv4 addresses"):
        relay()


@pytest.mark.slow
def test_only_a_write_after_the_repair_confirms_it(cluster: Cluster) -> None:
    reports_set(cluster, is_cut=True, second=RepairReport())
    relay()
    number = advanced().last_repair.id
    assert "verify" not in member_spec(Device.objects.get(name="ctl-1")), "an older agent would reject it"
    assert member_spec(Device.objects.get(name="ctl-2"))["verify"][str(cluster.pk)]["cut"] == ["ctl-1"]
    for report in (RepairReport(number - 1, ""), RepairReport(number), RepairReport(number, "timed out")):
        reports_set(cluster, is_cut=False, second=report)
        line = advanced()
        assert (line.state, line.last_repair.outcome) == ("degraded", "verifying")
    reports_set(cluster, is_cut=False, second=RepairReport(number, ""))
    assert advanced().last_repair.message.endswith("Not tested: ctl-1, ctl-3, ctl-4 and ctl-5.")
    assert "verify" not in member_spec(Device.objects.get(name="ctl-2"))


def test_a_failed_automatic_repair_is_explained_and_the_next_is_tried(cluster: Cluster) -> None:
    Cluster.objects.update(automatic=[RepairKind.RELAY])
    reports_set(cluster, is_cut=True)
    Cluster.objects.update(last_repair=advanced().cluster.last_repair | {"timeout_s": 0}, repaired_at=None)
    marked_reconcile()
    DesiredState.objects.filter(device__name="ctl-3").update(
        applied_ok=False, applied_error="Unknown device type"
    )
    line = advanced()
    assert "ctl-3 could not apply the repair: Unknown device type." in line.last_repair.message
    assert line.cluster.relays == []
    Cluster.objects.update(automatic=[RepairKind.RELAY, RepairKind.PROTECT])
    assert advanced().last_repair.kind is RepairKind.PROTECT


def test_stale_data_does_not_fail_a_repair(cluster: Cluster) -> None:
    reports_set(cluster, is_cut=True)
    relay()
    row = advanced().cluster.last_repair
    Cluster.objects.update(
        last_repair=row | {"timeout_s": 100, "started_at_s": row["started_at_s"] - 101},
        read_at=timezone.now() - timedelta(minutes=1),
    )
    cluster_repair(cluster_id=cluster.pk)
    assert Cluster.objects.get().last_repair["outcome"] == "verifying"


@pytest.mark.slow
def test_a_late_report_keeps_its_request_and_confirms_the_write(cluster: Cluster) -> None:
    reports_set(cluster, is_cut=True, second=RepairReport())
    relay()
    reports_set(cluster, is_cut=False, second=RepairReport(advanced().last_repair.id, ""))
    cluster.reports.filter(device__name="ctl-2").update(at=timezone.now() - timedelta(seconds=10))
    assert "verify" in member_spec(Device.objects.get(name="ctl-2"))
    assert advanced().last_repair.message.startswith("Writes to ctl-2 were confirmed")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("error", "age_s", "outcome"),
    [(None, 101, "verifying"), (None, 401, "failed"), ("timed out", 101, "failed")],
)
def test_a_missing_write_result_is_awaited(
    cluster: Cluster, error: str | None, age_s: int, outcome: str
) -> None:
    reports_set(cluster, is_cut=True, second=RepairReport())
    relay()
    attempt = advanced().last_repair
    attempt = replace(attempt, timeout_s=100, started_at_s=attempt.started_at_s - age_s)
    Cluster.objects.update(last_repair=asdict(attempt))
    reports_set(cluster, is_cut=False, second=RepairReport(attempt.id, error))
    assert advanced().last_repair.outcome == outcome


@pytest.mark.slow
def test_a_relay_that_breaks_later_is_named(cluster: Cluster) -> None:
    reports_set(cluster, is_cut=True)
    relay()
    assert "is failing" not in advanced().sentence, "it is still being set up"
    reports_set(cluster, is_cut=False)
    assert advanced().state == "degraded"
    reports_set(cluster, is_cut=True)
    line = advanced()
    assert "through ctl-3 is failing: check that firewalls allow UDP 4799" in line.sentence
    assert line.repairs[-1].says.startswith("Fix the relay between ctl-1 and ctl-2")
    assert "Restore connectivity" not in str(line.repairs)

    for name, peer in (("ctl-2", "ctl-3"), ("ctl-3", "ctl-2")):
        report = cluster.reports.filter(device__name=name)
        report.update(paths=report.get().paths | {peer: ["down", False, None]})
    line = advanced()
    assert "is failing: ctl-2 cannot reach ctl-3." in line.sentence
    assert "Restore connectivity between ctl-2 and ctl-3." in [one.says for one in line.repairs]


def test_rerouting_is_not_offered_for_a_blocked_port(cluster: Cluster) -> None:
    reports_set(cluster, is_cut=True)
    snapshot = snapshot_of(cluster_list().get(), timezone.now())
    blocked = Finding(FindingKind.PEER_PORT_BLOCKED, (), (("ctl-1", "ctl-2"),), "", False, False)
    offers = repairs(snapshot, snapshot.names, findings=[*diagnose(snapshot), blocked])
    assert [one.kind for one in offers] == [RepairKind.MOVE_LEADER, RepairKind.RELAY, RepairKind.MEND_PATHS]
    assert offers[-1].says == "Allow the peer port between ctl-1 and ctl-2."


def test_nothing_is_offered_when_no_path_is_at_fault(cluster: Cluster) -> None:
    reports_set(cluster, is_cut=False)
    cluster.members.filter(name="ctl-2").update(leader="")
    Cluster.objects.update(failing_since=timezone.now() - timedelta(minutes=1))
    line = advanced()
    assert (line.state, line.repairs) == ("down", ())

"""The page of a cluster: links cut in thought, and the past with its gaps."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from django.utils import timezone

from apps.cluster.agent.drivers.values import MemberReading, Reading
from apps.cluster.mapping import past_of
from apps.cluster.models import Cluster, ClusterMember
from apps.cluster.selectors import cluster_line, cluster_list, cluster_past, control_line
from apps.cluster.services import readings
from apps.cluster.services.protections import protection_apply
from nfvportal.common.time_axis import on_axis
from nfvportal.portal.events.services import event_publish
from tests.support.alarms import alarm_make
from tests.support.people import session_client
from tests.support.web import user_make

pytestmark = [pytest.mark.django_db, pytest.mark.slow]
CUTS = ["sw1-sw2", "sw1-sw4"]


def page(cluster: Cluster, **query: Any) -> str:
    return session_client("viewer").get(f"/cluster/{cluster.pk}/", query).content.decode()


def test_links_cut_in_thought_part_members_only_without_protection(cluster: Cluster) -> None:
    now, protected = control_line(cluster, CUTS).suppositions
    assert (now.routes, now.is_now, protected.is_now) == ("Shortest paths", True, False)
    assert (now.outlook.leaders, now.outlook.refused) == (
        [f"ctl-{number}" for number in range(2, 6)],
        ["ctl-1"],
    )
    assert (protected.outlook.leaders, protected.outlook.refused) == (["ctl-1"], [])
    shown = page(cluster, without=CUTS)
    assert "Simulated failure of sw1-sw2 and sw1-sw4" in shown
    assert now.outlook.says in shown
    assert protected.outlook.says in shown

    protection_apply(cluster=cluster, actor=user_make("o", "operator"))
    now, shortest = control_line(cluster, CUTS).suppositions
    assert (now.routes, now.is_now, now.outlook.refused) == ("Protected routes", True, [])
    assert (shortest.routes, shortest.outlook.refused) == ("Shortest paths", ["ctl-1"])
    assert control_line(cluster).suppositions == ()

    client, url = session_client("viewer", name="v"), f"/api/v1/cluster/clusters/{cluster.pk}/what-if/"
    told = client.get(url, {"without": CUTS}).json()
    assert [(one["routes"], one["outlook"]["unavailable"]) for one in told] == [
        ("Protected routes", []),
        ("Shortest paths", ["ctl-1"]),
    ]
    refused = client.get(url, {"without": "fiber"})
    assert (refused.status_code, "fiber" in refused.content.decode()) == (400, True)


def rows_of(cluster: Cluster) -> list[tuple[str, float, float | None]]:
    """What the past shows, in seconds since the first reading."""
    cluster = cluster_list().get(pk=cluster.pk)
    first_s = cluster.leader_changes[0][0]
    spans = cluster_past(cluster, datetime.fromtimestamp(first_s, UTC))
    return [
        (span.row, round(span.start_s - first_s), None if span.end_s is None else round(span.end_s - first_s))
        for span in spans
        if span.end_s != first_s and span.row != "Changes"
    ]


def test_what_nobody_saw_is_not_known(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    start = timezone.now() - timedelta(hours=1)

    def read(after_s: float, leader: str, problem: str = "") -> None:
        monkeypatch.setattr(timezone, "now", lambda: start + timedelta(seconds=after_s))
        members = [
            MemberReading(
                str(number),
                f"ctl-{number}",
                f"http://10.30.{number}.10:2379",
                leader_id=leader[-1:],
                term=3,
                problem=problem,
            )
            for number in range(1, 6)
        ]
        readings.reading_store(cluster=cluster, reading=Reading(members, {}))

    Cluster.objects.update(read_at=None, leader="", leader_term=None)
    read(0, "ctl-1")
    read(5, "ctl-1")
    assert cluster_line(cluster_list().get()).may_lead_longer
    read(605, "ctl-1")  # the portal was dead
    read(610, "", "timed out")  # no member answers
    read(615, "ctl-2")
    assert rows_of(cluster) == [
        ("Leader ctl-1", 0, 5),
        ("Unknown", 5, 605),
        ("Leader ctl-1", 605, 610),
        ("Unknown", 610, 615),
        ("Leader ctl-2", 615, None),
    ]
    read(620, "ctl-2")
    monkeypatch.undo()  # an hour later, and no worker runs
    assert rows_of(cluster)[-2:] == [("Leader ctl-2", 615, 620), ("Unknown", 620, None)]
    line = cluster_line(cluster_list().get())
    assert (line.state, line.may_lead_longer, len(past_of(line.cluster).led)) == ("unknown", True, 2)


def test_links_alarms_and_people_stand_on_the_same_axis(cluster: Cluster) -> None:
    now_s = timezone.now().timestamp()
    for at_s, kind, link in (
        (60, "started", "sw1-sw2"),
        (50, "cleared", "sw1-sw2"),
        (40, "started", "fiber"),
    ):
        event_publish(
            type=f"lab.fault_{kind}",
            at_s=now_s - at_s,
            severity="info",
            subject=link,
            data={"kind": "blackhole"},
        )
    for device, kind in (("sw-1", "avoided"), ("sw-4", "avoided"), ("sw-1", "readmitted")):
        data = {"link": "sw1-sw4", "why": "loses packets"}
        event_publish(
            type=f"cluster.link_{kind}",
            at_s=now_s - 30,
            severity="info",
            subject="sw1-sw4",
            device_name=device,
            data=data,
        )
    steps = [{"at_s": now_s - 20, "what": what, "by": ""} for what in ("opened", "taken")]
    alarm_make(kind="cluster.no_leader", key=f"cluster:{cluster.pk}", history=steps, subject="control")
    protection_apply(cluster=cluster, actor=user_make("olga", "operator"))
    since = timezone.now() - timedelta(minutes=10)
    spans = cluster_past(cluster, since)
    assert [(one.row, one.end_s and round(one.end_s - one.start_s), one.says) for one in spans] == [
        ("Unknown", None, "The portal was not polling, or no member responded"),
        ("Link sw1-sw2 down", 10, "blackhole"),
        ("Link sw1-sw4 down", None, "loses packets"),
        ("Cluster has no leader", None, "control"),
        ("Changes", 0, "protection applied by olga"),
        ("Changes", 0, "cluster added by the portal"),
    ]
    rows = on_axis(spans, now_s - 100, now_s).rows
    assert [(bar.left, bar.width) for bar in rows["Link sw1-sw2 down"]] == [("40.00%", "10.00%")]
    shown = page(cluster, minutes=10)
    assert "protection applied by olga" in shown
    assert "Link sw1-sw4 down" in shown
    client = session_client("viewer", name="v")
    rows = client.get(f"/api/v1/cluster/clusters/{cluster.pk}/history/").json()
    assert [(row["row"], row["message"]) for row in rows] == [(span.row, span.says) for span in spans]


def test_many_clusters_are_a_list_and_one_is_its_own_page(cluster: Cluster) -> None:
    client = session_client("viewer")
    assert "Failure simulation" in client.get("/cluster/").content.decode()
    Cluster.objects.create(name="other", endpoints=["http://127.0.0.1:9"])
    shown = client.get("/cluster/").content.decode()
    assert f'href="/cluster/{cluster.pk}/"' in shown
    assert shown.index("other</a>") < shown.index("control</a>"), "who is not known comes before who is well"
    shown = client.get("/cluster/", {"sort": "name"}).content.decode()
    assert shown.index("control</a>") < shown.index("other</a>")
    for query in ({"find": "CTL-3"}, {"state": "up", "kind": "etcd"}):
        shown = client.get("/cluster/", query).content.decode()
        assert ("control</a>" in shown, "other</a>" in shown) == (True, False)


def test_rest_has_standard_names(cluster: Cluster) -> None:
    ClusterMember.objects.filter(name="ctl-2").update(leader="", hears={"ctl-1": False})
    client, url = session_client("operator"), f"/api/v1/cluster/clusters/{cluster.pk}/"
    for repair in ("protect", "relay"):
        body = {"repair": repair, "is_allowed": True}
        state = client.post(f"{url}automatic/", body, content_type="application/json").json()
    assert state["automatic_repairs"] == ["relay", "protect"]
    finding, repair = state["findings"][0], state["repairs"][-1]
    assert state["summary"].startswith(finding["message"])
    assert finding["is_transient"] is False
    assert repair["action"] == "restore_links"

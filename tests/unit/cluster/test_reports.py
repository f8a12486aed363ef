"""Agents beside members: from the spec that the database gives them to the paths on the page, with a real etcd."""

import asyncio
import time
from collections.abc import Mapping, Sequence
from typing import Any

import pytest
from django.test import Client

from apps.cluster.agent.member import Member
from apps.cluster.models import Cluster, ClusterMember
from apps.cluster.services import readings
from apps.cluster.services.readings import clusters_read, reports_take
from nfvportal.portal.fleet.southbound.quota import Quota
from nfvportal.portal.inventory.desired_states import device_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device, Interface, Site
from tests.device.cluster.agent.role_context import Context
from tests.support.etcd import Etcd, etcd_run
from tests.support.people import session_client
from tests.support.web import eventually

pytestmark = pytest.mark.django_db
ENTER = "/api/v1/cluster/clusters/"


def _devices(members: Sequence[Etcd]) -> list[Device]:
    site = Site.objects.create(name="control")
    devices = []
    for member in members:
        device = Device.objects.create(name=f"host-{member.name}", site=site, roles=["cluster.member"])
        address = member.url.split("/")[2].split(":")[0]
        Interface.objects.create(device=device, name="lan0", addresses=[f"{address}/8"])
        devices.append(device)
    return devices


def _knows_its_paths(context: Context, spec: Mapping[str, Any]) -> bool:
    """Tell whether a member's agent hears all others, and they it."""
    paths = context.newest["paths"][0] if context.newest else {}
    return all(tuple(paths.get(peer, ())[:2]) == ("up", True) for peer in spec["clusters"][0]["peers"])


def _agents_run(devices: Sequence[Device]) -> Mapping[int, Context]:
    """Run the devices' agents on what the database asks of them, until all know their paths."""
    specs = {}
    for device in devices:
        device_reconcile(device.pk)
        specs[device.pk] = DesiredState.objects.get(device=device, role="cluster.member").spec
    contexts = {device.pk: Context(device.name) for device in devices}

    async def play() -> None:
        roles = [Member(context) for context in contexts.values()]
        for role, spec in zip(roles, specs.values(), strict=True):
            await role.apply(spec or {})
        await asyncio.sleep(2.5)
        await eventually(lambda: all(_knows_its_paths(contexts[pk], specs[pk]) for pk in contexts))
        for role in roles:
            await role.close()

    asyncio.run(play())
    return contexts


def _take(contexts: Mapping[int, Context]) -> None:
    for device_id, context in contexts.items():
        reports_take(device_id=device_id, columns=context.newest)


@pytest.mark.slow
def test_agents_find_the_members_and_tell_who_reaches_whom() -> None:
    client: Client = session_client("admin")
    with etcd_run("a", "b", "c") as members:
        devices = _devices(members)
        fields: Any = {"name": "control", "endpoints": [members[0].url], "tries_writes": True}
        row = client.post(ENTER, fields, content_type="application/json").json()
        # The portal itself never asks here: the agent at the entered endpoint tells who the others are.
        device_reconcile(devices[0].pk)
        _take(_agents_run(devices[:1]))
        assert set(ClusterMember.objects.values_list("name", flat=True)) == {"a", "b", "c"}
        contexts = _agents_run(devices)
        specs = DesiredState.objects.filter(role="cluster.member").values_list("spec", flat=True)
        assert [spec["clusters"][0]["tries_writes"] for spec in specs if spec] == [True] * 3
        _take(contexts)
        state = client.get(f"{ENTER}{row['id']}/state/").json()
        assert state["summary"].endswith("is the leader, and all 3 members are connected.")
        assert {path["state"] for path in state["paths"]} == {"up"}
        assert len(state["paths"]) == 6
        assert "From row to column" in client.get("/cluster/").content.decode()


def test_no_device_speaks_for_the_member_of_another() -> None:
    device = Device.objects.create(
        name="stranger", roles=["cluster.member"], site=Site.objects.create(name="far")
    )
    cluster = Cluster.objects.create(name="control", endpoints=["http://127.0.0.2:2379"])
    told = {
        "at_s": [time.time()],
        "cluster": [cluster.pk],
        "url": cluster.endpoints,
        "told": ["it is dead"],
        "paths": [{}],
    }
    reports_take(device_id=device.pk, columns=told)
    assert not cluster.reports.exists()


def _wild_member() -> tuple[Device, Cluster]:
    """Return a device whose agent is asked about a cluster."""
    device = Device.objects.create(
        name="wild", roles=["cluster.member"], site=Site.objects.create(name="wild")
    )
    Interface.objects.create(device=device, name="lan0", addresses=["127.0.0.2/8"])
    cluster = Cluster.objects.create(name="control", endpoints=["http://127.0.0.2:2379"])
    device_reconcile(device.pk)
    return device, cluster


def _words(cluster: Cluster, *words: str) -> dict[str, list[Any]]:
    now_s, count = time.time(), len(words)
    return {
        "at_s": [now_s - count + index for index in range(1, count + 1)],
        "cluster": [cluster.pk] * count,
        "url": cluster.endpoints * count,
        "told": [*words],
        "paths": [{}] * count,
    }


def test_of_a_frame_the_last_word_counts(django_assert_max_num_queries: Any) -> None:
    device, cluster = _wild_member()
    with django_assert_max_num_queries(100):
        reports_take(device_id=device.pk, columns=_words(cluster, *(f"trouble {one}" for one in range(300))))
    assert cluster.reports.get().told == "trouble 299"


def test_who_was_silent_is_heard_at_once() -> None:
    """As after a restart of the portal."""
    device, cluster = _wild_member()
    words = _words(cluster, "trouble")
    reports_take(device_id=device.pk, columns={**words, "at_s": [time.time() - 60]})
    cluster.refresh_from_db()
    assert cluster.problems != {cluster.endpoints[0]: "trouble"}, "that was long ago"
    reports_take(device_id=device.pk, columns=words)
    cluster.refresh_from_db()
    assert cluster.problems == {cluster.endpoints[0]: "trouble"}


def test_a_member_that_flaps_does_not_keep_a_worker(monkeypatch: pytest.MonkeyPatch) -> None:
    device, cluster = _wild_member()
    monkeypatch.setitem(readings._look_s, cluster.pk, Quota(rate=1e-6, burst=0.001))
    read_at = []
    for word in ("first", "second", "third"):
        reports_take(device_id=device.pk, columns=_words(cluster, word))
        cluster.refresh_from_db()
        read_at.append(cluster.read_at)
    assert read_at[0] is not None
    assert read_at == read_at[:1] * 3
    assert cluster.reports.get().told == "third"
    clusters_read()
    cluster.refresh_from_db()
    assert cluster.problems == {cluster.endpoints[0]: "third"}


@pytest.mark.slow
def test_operator_moves_the_leader_to_who_reaches_all() -> None:
    client: Client = session_client("operator")
    with etcd_run("a", "b", "c") as members:
        devices = dict(zip("abc", _devices(members), strict=True))
        cluster = Cluster.objects.create(name="control", endpoints=[member.url for member in members])
        state_url = f"{ENTER}{cluster.pk}/state/"
        _take(_agents_run([*devices.values()]))
        contexts = _agents_run([*devices.values()])
        _take(contexts)
        cluster.refresh_from_db()
        leader = cluster.leader
        cut, heir = (name for name in "abc" if name != leader)
        assert client.get(state_url).json()["repairs"] == []
        for one, other in ((leader, cut), (cut, leader)):
            newest = contexts[devices[one].pk].newest
            paths = {**newest["paths"][0], other: ["down", None, None]}
            contexts[devices[one].pk].newest = {
                **newest,
                "paths": [paths],
                "checks": [{}],
                "at_s": [time.time()],
            }
        contexts[devices[cut].pk].newest["told"][0]["raft"]["lead"] = "0"
        _take(contexts)
        offered = client.get(state_url).json()["repairs"][0]
        assert (offered["action"], offered["leader"]) == ("transfer_leadership", heir)
        move_url = f"{ENTER}{cluster.pk}/leader/"
        refused = client.post(move_url, {"leader": cut}, content_type="application/json")
        assert (
            refused.status_code,
            f"only a transfer to {heir} would help now" in refused.content.decode(),
        ) == (400, True)
        asked = client.post(move_url, {"leader": heir}, content_type="application/json")
        assert asked.status_code == 200, asked.content
        _take(_agents_run([*devices.values()]))
        cluster.refresh_from_db()
        assert (cluster.leader, cluster.heir) == (heir, "")

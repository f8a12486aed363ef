"""The drivers, on recorded responses of OpenDaylight, Atomix and etcd, and on a stand-in for ONOS."""

import json
import re
import threading
from string import printable
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from apps.cluster.agent.drivers import connection, etcd, onos, opendaylight
from apps.cluster.agent.drivers.adapters import ADAPTERS, answer_of, endpoint_ask, leader_move, tls_of
from apps.cluster.agent.drivers.peer_ports import peer_ports
from apps.cluster.agent.drivers.reading import cluster_read
from apps.cluster.agent.drivers.values import Access
from apps.cluster.agent.drivers.web import Web
from apps.cluster.services.readings import clusters_read
from nfvportal.portal.alarms.models import Alarm
from tests.support.people import session_client
from tests.unit.cluster.mock_controllers import ACCESS, HOSTS, Tell, controllers_run, onos_tells
from tests.unit.cluster.recorded import recorded, replayed

TLS = tls_of("opendaylight", ACCESS)
API = "/api/v1/cluster/clusters/"


def opendaylight_tells(*changes: tuple[str, str]) -> Tell:
    """Replay the healthy cluster, after replacing these patterns in its JSON."""
    text = json.dumps(recorded("opendaylight")["healthy"])
    for pattern, replacement in changes:
        text = re.sub(pattern, replacement, text)
    return replayed(json.loads(text))


def test_onos_tells_its_controllers_but_no_leader() -> None:
    with controllers_run(onos_tells) as (urls, heard):
        reading = cluster_read(urls[:1], ACCESS, kind="onos")
        assert [(member.name, member.url, member.problem) for member in reading.members] == [
            (f"onos-{url.split(':')[1][-1]}", url, "") for url in urls
        ]
        assert {member.leader_id for member in reading.members} == {""}
        assert {*heard} == {"GET /onos/v1/cluster"}
        assert "authentication failed" in cluster_read(urls[:1], Access(), kind="onos").problems[urls[0]]


def test_opendaylight_reports_every_shard_and_its_peer_ports() -> None:
    beans = recorded("opendaylight")["healthy"]["m1"][opendaylight.SHARDS]["value"].values()
    leaders = {bean["ShardName"].removeprefix("member-1-shard-"): bean["Leader"][:8] for bean in beans}
    with controllers_run(opendaylight_tells()) as (urls, heard):
        reading = cluster_read(urls[:1], ACCESS, kind="opendaylight")
        answer = answer_of("opendaylight", urls[0], endpoint_ask("opendaylight", urls[0], ACCESS, TLS))
    assert sorted((one.name, one.url, one.problem, one.leader_id, one.shards) for one in reading.members) == [
        (f"member-{index}", url, "", leaders["default-config"], leaders) for index, url in enumerate(urls, 1)
    ]
    assert len(leaders) == 6
    ports = peer_ports(ADAPTERS["opendaylight"], urls[0], answer, ["member-2", "member-3"])
    assert ports == dict.fromkeys(["", "member-2", "member-3"], 2550)
    assert {*heard} == {f"GET {opendaylight.SHARDS}"}


def test_a_leader_that_is_isolated_does_not_lead_and_a_shard_without_one_fails_writes() -> None:
    with controllers_run(opendaylight_tells(('"RaftState": "Leader"', '"RaftState": "IsolatedLeader"'))) as (
        urls,
        _,
    ):
        members = cluster_read(urls, ACCESS, kind="opendaylight").members
    assert [one.leader_id for one in members].count("") == 1
    assert not any(one.name in one.shards.values() for one in members)
    with controllers_run(opendaylight_tells((r'"Leader": "[\w-]+topology-config"', '"Leader": null'))) as (
        urls,
        _,
    ):
        members = cluster_read(urls, ACCESS, kind="opendaylight").members
    assert {one.refuses for one in members} == {"these shards have no leader: topology-config"}


def test_a_transfer_moves_the_shards_that_the_successor_does_not_lead() -> None:
    with controllers_run(
        opendaylight_tells(
            (r'"Leader": "member-\d(-shard-(?!topology-config))', r'"Leader": "member-2\1'),
            (r'"Leader": "member-\d(-shard-topology-config)', r'"Leader": "member-1\1'),
        )
    ) as (urls, heard):
        assert leader_move("opendaylight", urls[1], ACCESS, TLS, "member-2") == ""
    body = {"input": {"shard-name": "topology", "data-store-type": "config"}}
    assert heard[1:] == [f"POST {opendaylight.MAKE_LEADER} {json.dumps(body)}"]


LED_BY_FIRST = (r'"Leader": "member-\d', '"Leader": "member-1')


@pytest.mark.slow
def test_slow_shards_hold_up_no_others_and_a_late_failure_has_the_controllers_reason(monkeypatch) -> None:
    all_requested, over = threading.Barrier(6), threading.Event()
    error = {
        "error-message": "Leadership transfer failed",
        "error-info": "Follower is lagging\n\tat Leader.java",
    }

    def post(body: str) -> tuple[int, str]:
        shard = "{shard-name}-{data-store-type}".format_map(json.loads(body)["input"])
        all_requested.wait(60)
        over.wait(60 if shard == "default-config" else connection.ANSWER_WITHIN_S + 0.2)
        return (500, json.dumps({"errors": {"error": [error]}})) if shard == "topology-config" else (204, "")

    monkeypatch.setattr(opendaylight, "AWAITED_S", 4.0)
    with controllers_run(opendaylight_tells(LED_BY_FIRST), post=post) as (urls, _):
        why = leader_move("opendaylight", urls[1], ACCESS, TLS, "member-2")
        over.set()
    assert why == (
        "the transfer of topology-config failed: the controller reports: "
        "Leadership transfer failed: Follower is lagging"
    )


@pytest.mark.parametrize(
    ("status", "content", "advice"),
    [
        (403, "", "administrator's login"),
        (404, "<html>", "install RESTCONF"),
        (500, '{"errors": []}', "check the controller's log"),
        (500, '{"ietf-restconf:errors": {"error": [{"error-message": "No leader"}]}}', "reports: No leader"),
    ],
)
def test_a_failed_transfer_names_its_cause_once(status: int, content: str, advice: str) -> None:
    with controllers_run(opendaylight_tells(LED_BY_FIRST), post=lambda _: (status, content)) as (urls, _):
        assert leader_move("opendaylight", urls[1], ACCESS, TLS, "member-2").count(advice) == 1


@pytest.mark.django_db
def test_opendaylight_is_down_without_its_followers_and_its_shards_are_shown() -> None:
    situations = recorded("opendaylight")
    with controllers_run(lambda *asked: replayed(situations["healthy"])(*asked)) as (urls, _):
        fields = {
            "name": "odl",
            "kind": "opendaylight",
            "endpoints": urls[:1],
            "user": "onos",
            "password": "rocks",
        }
        admin = session_client("admin")
        url = f"{API}{admin.post(API, fields, content_type='application/json').json()['id']}/state/"
        clusters_read()
        state = admin.get(url).json()
        assert (state["state"], len(state["shards"])) == ("up", 6)
        assert "topology-operational" in admin.get("/cluster/").text
        survivor = f"m{state['leader'][-1]}"
        inactive = json.dumps(situations["healthy"][survivor]).replace('"active": true', '"active": false')
        situations["healthy"] = {survivor: json.loads(inactive)}
        clusters_read()
    assert admin.get(url).json()["state"] == "down"
    assert Alarm.objects.filter(kind="cluster.no_leader").exists()


def test_atomix_lists_a_node_behind_a_cut_link_with_its_peer_port() -> None:
    with controllers_run(replayed(recorded("atomix")["cut"])) as (urls, _):
        answer = answer_of("atomix", urls[0], endpoint_ask("atomix", urls[0], ACCESS, TLS))
    assert answer.hears["m2"]
    assert peer_ports(ADAPTERS["atomix"], urls[0], answer, ["m2", "m3"]) == dict.fromkeys(
        ["", "m2", "m3"], 5679
    )


@pytest.mark.parametrize("release", ["3.6", "3.7"])
def test_current_etcd_is_understood(release: str) -> None:
    told = recorded(f"etcd-{release}")
    members = cluster_read([*told], Access(), told=told).members
    assert [(one.problem, one.peer_port, one.has_pre_vote) for one in members] == [("", 2380, True)] * 3
    assert sum(one.leader_id == one.member_id and bool(one.last_index) for one in members) == 1


def test_an_onos_controller_is_starting_until_it_is_ready():
    def starting(host, path):
        told = onos_tells(host, path)
        told["nodes"][1]["status"] = "ACTIVE"
        return told

    with controllers_run(starting) as (urls, _):
        reading = cluster_read(urls, ACCESS, kind="onos")
    assert [one.name for one in reading.members if "still starting" in one.problem] == ["onos-3"]


def test_a_member_that_is_listed_without_an_address_keeps_the_known_one() -> None:
    with controllers_run(opendaylight_tells()) as (urls, _):
        known = cluster_read(urls, ACCESS, kind="opendaylight").members
    without_place = opendaylight_tells((r"pekko://[\w-]+@127.0.0.4[^,\"]*", "null"))
    with controllers_run(without_place, HOSTS[:2]) as (urls, _):
        new, old = (cluster_read(urls, ACCESS, one, kind="opendaylight").members for one in ((), known))
    assert "has not started" in {one.name: one.problem for one in new}["member-3"]
    assert sorted(one.address for one in old) == [*HOSTS]


@pytest.mark.parametrize("kind", ["onos", "opendaylight"])
def test_other_answers_are_named(kind: str) -> None:
    for told, words in ((None, "HTTP status 404"), ([], "not O"), ({"value": 5, "status": 200}, "not O")):
        with controllers_run(lambda _, __, told=told: told, HOSTS[:1]) as (urls, _):  # type: ignore[misc]
            assert words in cluster_read(urls, ACCESS, kind=kind).problems[urls[0]]


ALLOWED = {"etcd": etcd.ALLOWED, "onos": onos.ALLOWED, "opendaylight": opendaylight.ALLOWED}
ACTS = (
    "GET /onos/v1/mastership", "PUT /onos/v1/mastership", "GET /onos/v1/mastership/x/request", "POST /onos/v1/cluster",
    "GET /onos/v1/cluster/../mastership", "GET /jolokia/exec/a:b=c/d", "POST /jolokia/read", "GET /jolokia/write/a/b/c",
    "POST /v3/kv/put", "POST /v3/cluster/member/remove", "POST /v3/maintenance/transfer-leadership",
)  # fmt: skip


class _Silence:
    """A connection on which nobody may speak."""

    def __getattr__(self, name: str) -> Any:
        raise AssertionError(f"{name} was called")


@given(
    st.sampled_from(sorted(ALLOWED)),
    st.sampled_from(ACTS)
    | st.builds("{} /{}".format, st.sampled_from(["GET", "POST", "PUT", "DELETE"]), st.text(printable)),
)
def test_what_is_not_allowed_is_not_sent(kind: str, request: str) -> None:
    method, path = request.split(" ", 1)
    web = Web(_Silence(), ADAPTERS[kind].schemes[0] + "://a:1", ALLOWED[kind], {})  # type: ignore[arg-type]
    with pytest.raises(ValueError, match="only read"):
        web.ask(method, path)

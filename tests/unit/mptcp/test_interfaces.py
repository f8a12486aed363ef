"""The query, action and events that mptcp offers to other apps."""

import pytest
from django.core.cache import cache

from apps.mptcp.agent.enforcer import parse_enforcer_spec
from apps.mptcp.models import ChangeLog, Connection, Verdict
from apps.mptcp.services.join_events import EVENTS_PER_WINDOW
from apps.mptcp.tasks import expire
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.events.models import Event
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.models import Device, Site
from tests.support.devices import desired_spec
from tests.support.interfaces import act, check_event, query, undo
from tests.support.mptcp_rows import connections_make, gateway_make
from tests.support.mptcp_scene import SceneConnection, whole
from tests.support.people import session_client
from tests.unit.mptcp.sensor_records import seen

pytestmark = pytest.mark.django_db
FLOW = {"src": "2001:db8::9", "src_port": 40000, "dst": "2001:db8::1", "dst_port": 443}
REPLY = {"src": "2001:DB8:0::1", "src_port": 443, "dst": "2001:db8::9", "dst_port": 40000}


@pytest.fixture(autouse=True)
def gateway():
    site = Site.objects.create(name="far")
    Device.objects.create(name="far-gw", site=site, kind="gateway", roles=["mptcp.enforcer"])
    return gateway_make()


def enforced():
    near, far = (parse_enforcer_spec(desired_spec(name, "mptcp.enforcer") or {}) for name in ("gw", "far-gw"))
    assert near == far
    return near


def block(*subflows, **more):
    return act("mptcp.block_connection", subflows=list(subflows), **more)


def flow_of(connection):
    row = connection.subflows.first()
    return {"src": row.b, "src_port": row.b_port, "dst": row.a, "dst_port": row.a_port}


def test_unobserved_connection_is_blocked_everywhere_until_undone():
    assert query("mptcp.connection", **FLOW) == {"connection": None}
    run = block(FLOW, tokens=[7], reason="<b>IDS</b>")
    (rule,) = enforced()
    assert (rule.flows, rule.tokens) == ((tuple(FLOW.values()),), (7,))
    page = session_client("operator").get("/mptcp/block-rules/?find=db8::9").text
    for text in ("[2001:db8::9]:40000", "&lt;b&gt;IDS", f"block-rules/{rule.id}/unblock/"):
        assert text in page
    undo(run)
    assert enforced() == ()
    for name in ("mptcp.verdict_create", "mptcp.verdict_undo"):
        check_event(Event.objects.get(type=name))


def test_blocking_again_extends_the_same_rule():
    first = block(FLOW, tokens=[7]).output
    assert block(REPLY, duration_s=10).output == {**first, "is_new": False}
    block({**FLOW, "src_port": 40001}, tokens=[7, 8])
    (rule,) = enforced()
    assert (len(rule.flows), rule.tokens) == (2, (7, 8))
    assert block({**FLOW, "src": "192.0.2.1", "dst": "192.0.2.2"}, tokens=[7]).output["is_new"]


def test_sensors_add_current_and_later_subflows(gateway):
    scene = SceneConnection(1)
    seen(gateway, scene.handshake() + scene.join() + scene.data(5))
    flow = flow_of(Connection.objects.exclude(state="gone").get())
    block(flow)
    assert len(enforced()[0].flows) == 2
    assert scene.token in enforced()[0].tokens
    seen(gateway, scene.join() + scene.data(5))
    assert len(enforced()[0].flows) == 3
    found = query("mptcp.connection", **flow)["connection"]
    assert (found["site"], found["is_blocked"], len(found["subflows"])) == ("branch", True, 3)


def test_siblings_are_blocked_only_once_the_evidence_is_strong():
    row = connections_make(whole(1))[0]
    Connection.objects.update(is_blockable=False)
    block(flow_of(row))
    assert len(enforced()[0].flows) == 1
    Connection.objects.update(is_blockable=True)
    expire()
    assert (len(enforced()[0].flows), Verdict.objects.get().connection) == (3, row)


def test_what_cannot_be_enforced_is_rejected():
    for subflows, message in (
        ([], "at least one"),
        ([{**FLOW, "proto": 17}], "only TCP"),
        ([{**FLOW, "src": "::ffff:192.0.2.1"}], "same IP version"),
    ):
        with pytest.raises(InvalidInputError, match=message):
            block(*subflows)
    Device.objects.update(roles=[])
    with pytest.raises(StateConflictError, match="no device at any site"):
        block(FLOW)
    assert not Verdict.objects.exists()


def test_join_events_are_rate_limited(gateway):
    cache.delete(f"mptcp:join-events:{gateway.site.association_domain.pk}")
    for first in (1, 8, 15):
        seen(gateway, [segment for number in range(first, first + 7) for segment in whole(number, 2, 2)])
    events = list(Event.objects.filter(type="mptcp.subflow_joined").order_by("pk"))
    assert [event.data["is_limit_reached"] for event in events] == [False] * (EVENTS_PER_WINDOW - 1) + [True]
    assert len(events[0].data["subflows"]) == 2
    check_event(events[0])
    assert ChangeLog.objects.filter(kind="subflow_joined").count() == 21

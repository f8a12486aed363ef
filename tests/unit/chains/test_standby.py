"""A gateway's chains on its standby and on its further networks, as the portal sees them."""

import pytest

import apps.chains.tasks  # noqa: F401 (registers the tasks that ingest samples)
from apps.chains.models import AttachmentPoint, LatencySample
from apps.chains.services import losses
from apps.chains.services.attachments import attachment_save
from apps.chains.services.plans import servers_at_hand
from apps.wan.lan.portal.models import LanNetwork
from apps.wan.lan.portal.services import lan_save
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.fleet.ownership import event_problems
from nfvportal.portal.fleet.samples import samples_ingest
from nfvportal.portal.fleet.takeovers import NOT_READY, readiness_of, standby_alarms_sweep, standby_set
from nfvportal.portal.inventory.desired_states import devices_mark, marked_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device, Interface
from tests.support.chains import box_make, chain_make, classifier_columns, deployed, devices_answer, runnable
from tests.support.devices import desired_spec
from tests.support.people import session_client
from tests.support.remembered import remembered
from tests.unit.chains.attached import chains_at, lasting

pytestmark = pytest.mark.usefixtures("catalogue")
CLASSIFIER, SERVER = "chains.classifier", "chains.server"


def device(name):
    marked_reconcile()
    return Device.objects.get(name=name)


def change(name, **fields):
    Device.objects.filter(name=name).update(**fields)
    devices_mark([device(name).pk])


def change_point(**fields):
    attachment_save(point=AttachmentPoint.objects.get(device__name="gw"), fields=fields, actor=None)


def take_over():
    standby_set(device=device("gw"), standby=device("gw2"), has_taken_over=True)
    change("gw", status="offline")


@pytest.fixture(autouse=True)
@remembered
def gateways(catalogue):
    first = box_make("gw", mode="routed")
    change("gw", roles=[*first.roles, "wan.gateway", "mptcp.enforcer", "cluster.member"])
    second = Device.objects.create(name="gw2", site=first.site, kind="gateway", status="online")
    standby_set(device=first, standby=second)


@pytest.fixture
@remembered
def live():
    return deployed(runnable("edge", ("firewall",)))


@pytest.mark.parametrize("own_roles", [[], [CLASSIFIER, SERVER]])
def test_a_standby_inherits_the_roles_that_act_on_traffic_until_it_is_removed(live, own_roles):
    change("gw2", roles=own_roles)
    assert device("gw2").inherited_roles == [CLASSIFIER, SERVER, "mptcp.enforcer"]
    assert desired_spec("gw2", SERVER)["nfs"] == desired_spec("gw", SERVER)["nfs"] != []
    assert desired_spec("gw2", CLASSIFIER)["paths"][0]["peers"].keys() == {"classifier", "gw2"}
    assert [server.name for server in servers_at_hand()] == ["gw"]
    standby_set(device=device("gw"), standby=None)
    assert not (desired_spec("gw2", SERVER) or {}).get("nfs")


def test_a_transparent_attachment_point_stays_with_its_machine(live):
    change_point(mode="transparent")
    assert desired_spec("gw2", CLASSIFIER) is None


def test_only_the_active_machine_counts(live):
    def counted():
        LatencySample.objects.all().delete()
        batches = [
            (CLASSIFIER, device(name).pk, classifier_columns(live, count=10 * len(name)))
            for name in ("gw", "gw2")
        ]
        samples_ingest(batches)
        return [row.counters["in"] for row in LatencySample.objects.all()]

    assert counted() == [20]
    take_over()
    assert counted() == [30]
    frame = {"event": "chains.epoch_active", "role": CLASSIFIER, "data": {"path": live.chain.path}}
    assert event_problems([(device("gw2").pk, "gw2", frame)]) == [""]
    deployed(runnable("later", ("monitor",)))
    assert chains_at("gw2") == chains_at("gw") == {"edge", "later"}
    losses.attachments_check()
    assert lasting(losses.NOT_ATTACHED) == []
    assert "gw2</a> now runs" in session_client("viewer").get("/chains/edge/").text
    assert "its agent is offline" in readiness_of(device("gw2")).problem


def test_a_separate_server_returns_packets_to_the_active_machine():
    Device.objects.create(name="nf", site=device("gw").site, kind="server", roles=[SERVER], status="online")
    for number, name in enumerate(("gw", "gw2", "nf")):
        Interface.objects.create(device=device(name), name="fabric", mac=f"02:00:00:00:01:0{number}")
    deployed(chain_make("far", nfs=[{"name": "monitor", "type": "monitor", "pinned_server": "nf"}]))

    def peers(name, role=CLASSIFIER):
        return desired_spec(name, role)["paths"][0]["peers"]

    assert peers("nf", SERVER) == peers("gw") != peers("gw2")
    take_over()
    assert peers("nf", SERVER) == peers("gw2")


@pytest.mark.parametrize(
    ("on_failure", "effect"),
    [
        ("closed", "block the traffic of lan0"),
        ("open", "forward the traffic of lan0 unfiltered, because"),
    ],
)
@pytest.mark.long(unless=["closed"])
def test_an_alarm_says_what_a_takeover_would_do(live, on_failure, effect):
    change_point(on_failure=on_failure)
    devices_answer()
    DesiredState.objects.filter(device__name="gw2").update(applied_ok=False, applied_error="no numba")
    standby_alarms_sweep()
    (message,) = lasting(NOT_READY)
    assert message.startswith(f"After a takeover, gw2 would {effect}")
    assert message.endswith("gw2 does not run chains.classifier and chains.server: no numba.")
    devices_answer()
    standby_alarms_sweep()
    assert lasting(NOT_READY) == []
    assert readiness_of(device("gw2")).ended == [
        "Connections that depend on the state of firewall in the chain edge"
    ]


def test_a_standby_with_chains_of_its_own_keeps_them(live):
    standby_set(device=device("gw"), standby=None)
    own = box_make("own", site="gw", mode="routed")
    deployed(runnable("copy", ("firewall",), attachment="own"))
    standby_set(device=device("gw"), standby=own)
    assert chains_at("own") == {"copy"}
    assert "has chains of its own" in readiness_of(device("own")).problem


def test_networks_are_inspected_unless_left_out_and_pages_name_the_others(live):
    def save(row, **fields):
        return lan_save(row=row, fields={"gateway": device("gw"), "interface": "lan0", **fields}, actor=None)

    def inspected():
        first, second = (desired_spec(name, CLASSIFIER).get("other_ingress") for name in ("gw", "gw2"))
        assert first == second
        return first

    guests = save(LanNetwork(), name="guests", vlan=20, address="10.1.20.1/24")
    assert inspected() == ["lan0.20"]
    change_point(covers_all_networks=False)
    assert inspected() is None
    client = session_client("viewer")
    assert "skip this chain: guests." in client.get("/chains/edge/").text
    assert "Networks that skip the chains" in client.get(device("gw").site.get_absolute_url()).text
    change_point(covers_all_networks=True, skipped_networks=["guests"])
    save(LanNetwork(), name="cameras", vlan=30, address="10.1.30.1/24")
    assert inspected() == ["lan0.30"]
    save(guests, name="visitors")
    assert inspected() == ["lan0.20", "lan0.30"]
    assert "Networks that skip the chains" not in client.get(device("gw").site.get_absolute_url()).text


@pytest.mark.parametrize("name", ['lan" drop', "fabric", "wan0", "lan0", 7])
def test_other_interfaces_are_checked(name):
    with pytest.raises(InvalidInputError, match="other_interfaces"):
        change_point(other_interfaces=[name])

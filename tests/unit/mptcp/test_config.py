"""Sensors, collectors and subscriptions in configuration files."""

import pytest

from apps.mptcp.models import Subscription
from apps.mptcp.specs import collector_spec, sensor_spec
from nfvportal.portal.accounts.sealing import unseal
from nfvportal.portal.inventory.models import Device
from tests.support.configuration import apply, assert_no_change, example, exported, rejected
from tests.support.people import session_client

pytestmark = pytest.mark.django_db
SENSORS, COLLECTORS, SUBSCRIPTIONS = "mptcp.sensors", "mptcp.collectors", "mptcp.subscriptions"
NAME, URL = "campus-probe", "https://ids.example.com/mptcp"


@pytest.fixture
def device():
    apply(example("mptcp"))
    return Device.objects.get()


def test_a_sensor_is_changed_pruned_and_added_again(device):
    assert_no_change(example("mptcp"), prune=True)
    assert apply({SENSORS: [{"device": NAME, "sampling_ratio": 0.5}]}) == [f"update {SENSORS} {NAME}"]
    assert (sensor_spec(device)["interface"], sensor_spec(device)["sampling_ratio"]) == ("eth1", 0.5)
    assert apply({SENSORS: []}, prune=True) == [f"delete {SENSORS} {NAME}"]
    assert sensor_spec(device) is None
    assert apply(example("mptcp")) == [f"create {SENSORS} {NAME}"]


def test_a_collector_is_changed_and_pruned(device):
    before = collector_spec(device)
    assert apply({COLLECTORS: [{"device": NAME, "sflow_port": None}]}) == [f"update {COLLECTORS} {NAME}"]
    assert collector_spec(device) == {**before, "sflow_port": None}
    assert_no_change({COLLECTORS: [{"device": NAME, "exporters": ["192.0.2.1/32", "198.51.100.0/24"]}]})
    assert apply({COLLECTORS: []}, prune=True) == [f"delete {COLLECTORS} {NAME}"]
    assert collector_spec(device) is None


def test_errors_name_the_field(device):
    assert rejected({SENSORS: [{"device": NAME, "interface": "eth9"}]}).startswith(
        "interface: must be one of"
    )
    assert rejected({COLLECTORS: [{"device": NAME, "exporters": []}]}).startswith("exporters: must be 1 to")
    assert rejected({SUBSCRIPTIONS: [{"name": "ids", "url": URL}]}).startswith("secret: ")
    other = {
        "devices": [{"name": "other", "site": "campus", "kind": "server"}],
        COLLECTORS: [{"device": "other", "exporters": ["192.0.2.1"]}],
    }
    assert rejected(other).startswith("device: other needs the role mptcp.collector")


def test_a_changed_subscription_continues_where_it_stopped():
    def document(secret="the first signing secret", url=URL):
        subscription = {"name": "ids", "url": url, "secret": {"env": "SECRET_IDS"}}
        return {SUBSCRIPTIONS: [subscription], "secrets": {"SECRET_IDS": secret}}

    assert apply(document()) == [f"create {SUBSCRIPTIONS} ids"]
    Subscription.objects.update(sent_seq=42, is_active=False, failure_count=500)
    assert_no_change(document())
    assert apply(document("the second signing secret", f"{URL}/2")) == [f"update {SUBSCRIPTIONS} ids"]
    row = Subscription.objects.get()
    assert (row.url, row.sent_seq, row.is_active) == (f"{URL}/2", 42, True)
    assert unseal(row.secret_sealed) == "the second signing secret"
    Subscription.objects.update(secret_sealed="with a key that is lost")
    assert apply(document()) == [f"update {SUBSCRIPTIONS} ids"]
    assert unseal(Subscription.objects.get().secret_sealed) == "the first signing secret"
    assert apply({SUBSCRIPTIONS: []}, prune=True) == [f"delete {SUBSCRIPTIONS} ids"]


def test_subscriptions_made_over_rest_have_distinct_names():
    client = session_client("operator")
    responses = [
        client.post("/api/v1/mptcp/subscriptions/", {"url": URL, **name}, content_type="application/json")
        for name in ({}, {}, {"name": "ids"}, {"name": "ids"})
    ]
    assert [response.status_code for response in responses] == [201, 201, 201, 400]
    names = [response.json()["name"] for response in responses[:3]]
    assert [each["name"] for each in exported(SUBSCRIPTIONS)] == sorted(set(names))

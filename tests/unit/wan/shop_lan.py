"""A headquarters and the branch ``shop``, with its LAN."""

import time

import pytest
from django.db.models import F
from django.utils import timezone

from apps.wan.formats.gateway_spec import parse_gateway_spec, parse_settings
from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.tasks import ingest_gateway_samples, reconcile_state
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.desired_states import devices_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device, Site
from tests.support.people import session_client
from tests.support.remembered import remembered
from tests.unit.wan.branches import device_make

MAC = "02:00:00:00:00:07"
GUESTS = {
    "name": "guests",
    "interface": "lan0",
    "vlan": 20,
    "address": "10.11.20.1/24",
    "zone": "internet_only",
}
CAMERA = {"name": "camera", "ports": "8443", "target": "10.11.1.7", "target_port": 443}


def branch_add(client, name, number, **more):
    form = {
        "name": name, "headquarters": "hq-gw", "remote_networks": "10.20.0.0/24", "interface": "lan0",
        "address": f"10.{number}.1.1/24", "internet_links": "wan1 50, wan2 20", "internet_end": "wan1",
    }  # fmt: skip
    return client.post("/wan/sites/add/", form | more)


@pytest.fixture
@remembered
def admin(db):
    device_make("hq", "hq-gw", "wan.gateway", wan1=["203.0.113.2/30"], lan0=["10.20.0.1/24"])
    client = session_client("admin")
    branch_add(client, "shop", 11, internet_access="headquarters", internet_fallback="on")
    return client


def add(client, table, status=201, gateway="shop-gw", **body):
    return post(client, table, status, gateway=gateway, **body).json()


def change(client, path, status=200, method="patch", **body):
    response = getattr(client, method)(
        f"/api/v1/wan/{path}/", body, content_type="application/json", headers={"If-Match": "*"}
    )
    assert response.status_code == status, response.content
    return response.content.decode()


def device(name="shop-gw"):
    return Device.objects.get(name=name)


def lan_of(name="shop-gw"):
    return parse_settings(gateway_spec(device(name))).lan


def pairs_of(name="shop-gw"):
    return {each.name: each.spec for each in parse_gateway_spec(gateway_spec(device(name)))}


def page_of(client, site="shop", tabs=("wan", "lan", "security", "traffic", "devices")):
    """Return some tabs of a site's page, one after the other."""
    base = Site.objects.get(name=site).get_absolute_url()
    return " ".join(word for tab in tabs for word in client.get(f"{base}{tab}/").text.split())


def state_report(name="shop-gw", **data):
    event = Event.objects.create(
        type="wan.gateway.state", at=timezone.now(), device_id=device(name).pk, data=data
    )
    reconcile_state(event.pk)


def samples(**row):
    ingest_gateway_samples(
        device().pk, {name: [value] for name, value in {"at_s": time.time(), **row}.items()}
    )


def post(client, table, status=201, **body):
    response = client.post(f"/api/v1/wan/{table}/", body, content_type="application/json")
    assert response.status_code == status, response.content
    return response


def refusal(client, table, **body):
    (error,) = add(client, table, 400, **body)["errors"]
    return f"{error['field']}: {error['limit']}"


def all_applied():
    devices_reconcile()
    Device.objects.update(status="online")
    DesiredState.objects.update(applied_revision=F("revision"), applied_ok=True)

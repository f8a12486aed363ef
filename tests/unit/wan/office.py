"""An office with two lines, and what its gateway reports."""

import time

import pytest
from django.utils import timezone

from apps.wan.formats.gateway_spec import parse_settings
from apps.wan.gateway.portal.specs import gateway_spec
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.models import Device, Interface
from tests.support.people import session_client
from tests.unit.wan.shop_lan import device, state_report

LINES = {
    "uplinks-0": ["wan1", "wan2"],
    "uplinks-1": ["100", "20"],
    "uplinks-2": ["40", ""],
    "uplinks-3": ["Fibre Co", ""],
}


def office_add(client, name, number, *, is_public=True, **more):
    """Add it with the form, and give it what its enrolment would."""
    form = {"name": name, "interface": "lan0", "address": f"10.{number}.1.1/24", **LINES, **more}
    page = client.post("/wan/sites/add/?standalone", form).text
    assert "join-line" in page, page.partition("field-error")[2][:300]
    for line in (1, 2):
        address = f"203.0.{number}.{4 * line + 2}/30" if is_public else f"192.168.{line}.2/24"
        Interface.objects.filter(device__name=f"{name}-gw", name=f"wan{line}").update(addresses=[address])
    Device.objects.filter(name=f"{name}-gw").update(status="online", last_seen_at=timezone.now())
    return device(f"{name}-gw")


@pytest.fixture
def admin(db):
    client = session_client("admin")
    office_add(client, "paris", 11)
    return client


def own_spec(name="paris-gw"):
    return parse_settings(gateway_spec(device(name)))


def health_report(name="paris-gw", outages=None, **states):
    """Report the state of each line. The first that is up is active."""
    active = next((port for port, state in states.items() if state == "up"), "")
    rows = [
        {"uplink": port, "state": state, "is_active": port == active, "has_route": True}
        | {"outages": (outages or {}).get(port) or ([[time.time(), None]] if state == "down" else [])}
        for port, state in states.items()
    ]
    state_report(name, pairs=[], providers=rows)


def causes():
    """Return kind and subject of the alarms whose cause lasts."""
    return sorted(Alarm.objects.filter(lasts=True, kind__startswith="wan.").values_list("kind", "subject"))


def submit(client, path, **form):
    """Send a form as a script does, without a preview."""
    response = client.post(path, form)
    assert response.status_code == 302, response.text.partition("error")[2][:600]

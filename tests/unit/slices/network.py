"""A measured network for slices, with the real ``wan`` and ``chains`` but no agents."""

from datetime import datetime, timedelta
from types import SimpleNamespace

import pytest
from django.utils import timezone

from apps.chains.models import NfType
from apps.chains.services import apply_job
from apps.slices.models import Slice
from apps.slices.services import admission, lifecycle
from apps.wan.pairs.portal.models import LinkLatest, LinkState, WanLink
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import DesiredState
from nfvportal.portal.jobs import services as jobs
from tests.support.chains import box_make
from tests.unit.wan.reservations import confirm_reservations

RTT_MS = {"fiber": 10, "dsl": 30, "lte": 60}
MONITOR = [{"type": "monitor"}]


def links_measure():
    """Report every link as up, with a measurement that stays fresh."""
    links, now = list(WanLink.objects.select_related("link", "pair")), timezone.now()
    LinkLatest.objects.all().delete()
    LinkState.objects.all().delete()
    quality = {"at": now + timedelta(days=1), "jitter_ms": 0.1, "loss_ratio": 0}
    LinkLatest.objects.bulk_create(
        LinkLatest(wan_link=row, rtt_ms=RTT_MS[row.link.name.split("-")[-1]], **quality) for row in links
    )
    LinkState.objects.bulk_create(
        LinkState(wan_link=row, device_id=device, state="up", since=now)
        for row in links
        for device in (row.pair.gateway_a_id, row.pair.gateway_b_id)
    )


@pytest.fixture
def network(pair, monkeypatch):
    """The sites branch and hq, with 45, 18 and 9 Mbit/s to book on fiber, dsl and lte."""
    monkeypatch.setattr(lifecycle, "SWEEP_BUDGET_S", 600)
    links_measure()
    return pair


@pytest.fixture
def box(network, monkeypatch):
    """An attachment point with two cores at the branch. A monitor takes 100 us per packet."""
    monkeypatch.setattr(jobs, "enqueue", lambda job: None)
    monkeypatch.setattr(apply_job, "POLL_S", 0.02)
    NfType.objects.filter(slug="monitor").update(service={"mean_us": 100, "scv": 1, "is_waiting": False})
    return box_make("box", "branch")


@pytest.fixture
def clock(monkeypatch):
    """Sets the time of slices to a day and hour in January 2046, which begins on a Monday."""

    def move(day, hour):
        now = datetime.fromisoformat(f"2046-01-{day:02}T{hour}Z")
        for module in (admission, lifecycle):
            monkeypatch.setattr(module, "timezone", SimpleNamespace(now=lambda: now))

    move(1, "00:00")
    return move


def request(number=1, mbps=10, **fields):
    match = {"protocol": "udp", "destination_prefix": "10.2.0.10/32", "destination_ports": 7000 + number}
    sites = {"source": "branch", "destination": "hq"}
    return {"name": f"s{number}", **sites, "matches": [match], "guaranteed_bps": int(mbps * 1e6), **fields}


def create(number=1, mbps=10, **fields):
    return lifecycle.slice_save(None, request(number, mbps, **fields), None)


def advance():
    """Run the periodic task, and return the states by name."""
    lifecycle.slices_advance()
    return dict(Slice.objects.values_list("name", "state"))


def settle(**columns):
    """Have the gateways confirm their reservations, and return the states by name."""
    confirm_reservations(**columns)
    return advance()


def reserved(device="gw-a"):
    """Return the reservations in a gateway's desired state."""
    marked_reconcile()
    spec = DesiredState.objects.get(device__name=device, role="wan.gateway").spec
    return [each for pair in spec["pairs"] for each in pair.get("reservations", ())]


def booked(device="gw-a"):
    """Return the link and upstream Mbit/s of each of them."""
    return [(each["links"][0], each["up_bps"] / 1e6) for each in reserved(device)]

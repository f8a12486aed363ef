"""Admission with the real queries of ``wan`` and ``chains``."""

import random
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier

import pytest
from django.db import connection

from apps.slices.formats.window import DAYS
from apps.slices.services.admission import slice_preview
from apps.slices.services.lifecycle import slice_save
from apps.slices.services.network import RejectedError
from apps.wan.pairs.portal.models import LinkLatest, LinkState
from apps.wan.routing.portal.models import GatewayRouting
from nfvportal.portal.inventory.models import Link
from tests.support.chains import PARAMS, box_make
from tests.support.interfaces import act, query
from tests.unit.slices.network import MONITOR, RTT_MS, create, links_measure, request, reserved, settle
from tests.unit.wan.branches import branches_make, headquarters_make

LATER = {"starts_at": "2099-01-01"}


def preview(*arguments, **fields):
    return query("slices.plan", request=request(*arguments, **fields))


def booked_link(*arguments, **fields):
    try:
        return create(*arguments, **fields).plan["legs"][0]["links"][0]
    except RejectedError:
        return None


@pytest.mark.slow
def test_a_series_of_requests_is_decided_as_by_a_daily_ledger(network, clock):
    rng, used, seen = random.Random(3), Counter(), set()
    for number in range(25):
        mbps, days, latency_ms = rng.randint(3, 22), rng.sample(DAYS, 3), rng.choice([20, 40, 80, 80])
        fitting = (
            link
            for link, most in {"fiber": 45, "dsl": 18, "lte": 9}.items()
            if RTT_MS[link] < latency_ms and all(used[link, day] + mbps <= most for day in days)
        )
        seen.add(expected := next(fitting, None))
        assert booked_link(number, mbps, latency_ms=latency_ms, window={"days": days}) == expected
        used.update({(expected, day): mbps for day in days})
    assert seen >= {"fiber", "dsl", None}


@pytest.mark.parametrize(
    ("fields", "resource", "changes"),
    [
        ({"mbps": 50}, "bandwidth", {"guaranteed_bps": 40_000_000}),
        ({"latency_ms": 5}, "latency", {"latency_ms": 12}),
        ({"loss_ratio": 0.001}, "loss", {"loss_ratio": 0.017}),
        ({"requires_encryption": True}, "encryption", {"requires_encryption": False}),
    ],
)
def test_the_nearest_request_fits(network, fields, resource, changes):
    LinkLatest.objects.update(loss_ratio=0.015)
    rates = {"up_bps": 5_000_000, "down_bps": 5_000_000}
    act("wan.reserve", name="manual", pair=network.name, links=["fiber"], matches=[{"dscp": 46}], **rates)
    rejection = preview(**fields)["rejection"]
    assert (rejection["resource"], rejection["changes"]) == (resource, changes)
    assert "fiber" in rejection["reason"]
    assert slice_save(None, rejection["nearest"], None).state == "deploying"


@pytest.mark.slow
@pytest.mark.parametrize("window", [{}, LATER])
def test_running_and_booked_chains_take_cpu(box, window):
    fields = {"functions": MONITOR, "packet_bytes": 100}  # 8 Mbit/s per core
    assert create(1, 8, window=window, **fields).plan["chain"]["attachment"] == "box"
    rejection = preview(2, 9, latency_ms=30, **fields)["rejection"]
    assert rejection["resource"] == "cpu"
    assert 2e6 < rejection["changes"]["guaranteed_bps"] <= 8e6
    assert slice_save(None, rejection["nearest"], None).state == "deploying"


def test_the_chain_shares_the_latency_budget(box):
    latency_ms = preview()["plan"]["latency_ms"] + 0.05
    assert preview(latency_ms=latency_ms)["is_admitted"]
    assert preview(latency_ms=latency_ms, functions=MONITOR)["rejection"]["resource"] == "latency"


def test_nat_runs_only_behind_the_wan(box):
    nat = [{"type": "nat", "params": PARAMS["nat"]}]
    assert "rewrite" in preview(1, 1, functions=nat)["rejection"]["reason"]
    box_make("front", "hq", server_prefixes=["10.2.0.0/24"])
    assert preview(1, 1, functions=nat)["plan"]["chain"]["attachment"] == "front"


@pytest.mark.parametrize("window", [{}, LATER])
def test_survival_needs_bandwidth_latency_and_priority(network, window):
    def survives(**fields):
        return preview(**fields)["plan"]["survives_link_failure"]

    assert (survives(mbps=18), survives(mbps=19), survives(latency_ms=20)) == (True, False, False)
    create(2, 15, priority=500, window=window)
    assert (survives(priority=499), survives(priority=501)) == (False, True)


def test_encryption_also_restricts_failover(network):
    Link.objects.filter(name="dsl").update(tunnel_port=51820)
    assert preview(requires_encryption=True)["plan"]["legs"][0]["links"] == ["dsl"]


def test_no_slice_is_left_without_traffic(network):
    first = create(window={"days": ["mon"]})
    assert "s1 already takes" in preview(2, matches=first.matches)["rejection"]["reason"]
    assert "all traffic of slice s1" in preview(2, matches=[], priority=200)["rejection"]["reason"]
    assert "slice s1" in preview(2, matches=[], priority=1)["plan"]["warnings"][0]
    assert preview(2, matches=first.matches, window={"days": ["tue"]})["plan"]["warnings"] == []


def test_a_slice_between_branches_is_mirrored_on_the_second_leg(db):
    branches_make([1, 2], hub := headquarters_make())
    links_measure()
    one, two = "10.100.1.0/25", "10.100.2.0/25"
    fields = {
        "source": "b1",
        "destination": "b2",
        "matches": [{"source_prefix": one, "destination_prefix": two}],
    }
    assert preview(**fields)["rejection"]["resource"] == "route"
    GatewayRouting.objects.create(gateway=hub, connects_branches=True)
    assert 20 < create(reverse_guaranteed_bps="1M", **fields).plan["latency_ms"] < 23
    assert [
        (each["up_bps"], each["down_bps"], each["matches"]) for each in reserved("b1-gw") + reserved("b2-gw")
    ] == [
        (10**7, 10**6, [{"branch_prefix": one, "remote_prefix": two}]),
        (10**6, 10**7, [{"branch_prefix": two, "remote_prefix": one}]),
    ]


@pytest.mark.slow
@pytest.mark.django_db(transaction=True)
def test_concurrent_requests_never_overbook(network):
    """The windows are closed, so the WAN's own check cannot help."""
    barrier = Barrier(8)

    def attempt(number):
        try:
            barrier.wait(60)
            return booked_link(number, 15, window=LATER)
        finally:
            connection.close()

    with ThreadPoolExecutor(8) as pool:
        assert Counter(pool.map(attempt, range(8))) == {"fiber": 3, "dsl": 1, None: 4}


def test_bandwidth_in_use_after_a_failover_is_free_only_for_higher_priorities(network):
    create(1, 8, priority=500)
    LinkState.objects.filter(wan_link__link__name="fiber").update(state="down")
    settle(link="dsl")
    assert slice_preview(request(2, 17, priority=1))["rejection"]["changes"] == {"guaranteed_bps": 10**7}
    assert slice_preview(request(2, 17, priority=900))["is_admitted"]

"""The engine against references that try every hour, path and packet."""

import random
from dataclasses import replace
from datetime import UTC, datetime
from functools import cache
from ipaddress import ip_address, ip_network
from itertools import product
from math import inf
from zoneinfo import ZoneInfo

import pytest

from apps.slices.engine.admission import Demand, Link, Path, Place, admit
from apps.slices.engine.matches import covers, overlap
from apps.slices.engine.windows import Window, peak_loads
from apps.slices.formats.window import window_of
from tests.support.examples import examples

NOW_S = int(datetime(2030, 1, 7, tzinfo=UTC).timestamp())
UNIT = 10_000


@cache
def local_hours(zone):
    times = (datetime.fromtimestamp(NOW_S + hour * 3600, ZoneInfo(zone)) for hour in range(24 * 500))
    return [(each.timestamp(), each.weekday() * 24 + each.hour) for each in times]


def open_hours(window):
    hours = range(window.start_min // 60, window.end_min // 60)
    week = {(day * 24 + hour) % 168 for day in window.days for hour in hours}
    return {
        at for at, hour in local_hours(window.zone) if hour in week and window.starts_s <= at < window.ends_s
    }


@pytest.mark.slow
def test_peak_load_equals_that_of_the_busiest_hour():
    for seed in range(examples(300)):
        rng = random.Random(seed)
        zones = rng.sample(
            ["UTC", "Europe/Paris", "America/New_York", "Australia/Sydney"], rng.choice([1, 3])
        )
        windows = []
        for _ in range(6):
            starts_s, start_min = NOW_S + rng.randrange(-500, 2000) * 3600, rng.randrange(24) * 60
            ends_s = rng.choice([inf, inf, starts_s + rng.randrange(1, 900) * 3600])
            days = frozenset(rng.sample(range(7), rng.randint(1, 7)))
            weekly = (days, start_min, start_min + rng.randint(1, 24) * 60, rng.choice(zones))
            windows.append(Window(starts_s, ends_s, *rng.choice([weekly, weekly, ()])))
        own, loads = windows[0], [(each, {"link": rng.randint(1, 99)}) for each in windows[1:]]
        totals = dict.fromkeys(open_hours(own), 0)
        for window, load in loads:
            for hour in open_hours(window) & totals.keys():
                totals[hour] += load["link"]
        assert peak_loads(own, loads, NOW_S).get("link", 0) == max(totals.values(), default=0), seed


def test_windows_that_coincide_only_while_one_zone_has_summer_time():
    paris = window_of({"start_time": "08:00", "end_time": "15:00", "time_zone": "Europe/Paris"})
    york = window_of({"start_time": "09:00", "end_time": "12:00", "time_zone": "America/New_York"})
    assert peak_loads(paris, [(york, {"link": 1})], NOW_S) == {"link": 1}
    assert peak_loads(replace(paris, ends_s=NOW_S + 50 * 86_400), [(york, {"link": 1})], NOW_S) == {}


def test_a_skipped_time_does_not_make_windows_overlap():
    early = window_of({"end_time": "02:30", "time_zone": "Europe/Paris"})
    late = window_of({"start_time": "03:00", "time_zone": "Europe/Paris"})
    assert peak_loads(early, [(late, {"link": 1})], datetime(2030, 3, 30, tzinfo=UTC).timestamp()) == {}


def feasible(demand, legs, places):
    """Return the metered links and the latency of every path that fits."""
    found = []
    for *links, place in product(*legs, places):
        latency_ms, delivered = place.latency_ms, 1
        fits = place.max_rate_bps >= (demand.max_bps or demand.guaranteed_bps)
        for link in links:
            latency_ms, delivered = latency_ms + link.latency_ms, delivered * (1 - link.loss_ratio)
            fits &= link.free_bps[0] >= demand.guaranteed_bps
            fits &= link.free_bps[1] >= (demand.reverse_guaranteed_bps or demand.guaranteed_bps)
            fits &= link.is_encrypted >= demand.requires_encryption
        if fits and latency_ms <= (demand.latency_ms or inf) and 1 - delivered <= (demand.loss_ratio or 1):
            found.append((sum(link.is_metered for link in links), latency_ms))
    return found


def test_decisions_and_suggestions_equal_brute_force():
    rng, outcomes = random.Random(1), set()

    def rate(low=0, high=9):
        return rng.randint(low, high) * UNIT

    def link(name):
        return Link(
            name,
            (rate(), rate()),
            rng.randint(1, 30),
            rng.choice([0, 0.02]),
            *rng.choices([True, False], k=2),
        )

    for _ in range(examples(10_000)):
        legs = [[link(f"{leg}{at}") for at in range(rng.randint(1, 3))] for leg in "ab"[: rng.randint(1, 2)]]
        places = [Place(f"p{at}", rng.randint(1, 9), rate()) for at in range(rng.randint(0, 2))] or [Place()]
        optional = (rng.choice([None, each]) for each in (rate(1, 5), rate(5), rng.randint(5, 50), 0.01))
        demand = Demand(rate(1, 5), *optional, rng.random() < 0.3)
        answer, expected = admit(demand, legs, places), feasible(demand, legs, places)
        assert isinstance(answer, Path) == bool(expected)
        outcomes.add("admitted" if expected else answer.resource)
        if expected:
            assert feasible(demand, [[each] for each in answer.links], [answer.place]) == [min(expected)]
        elif nearest := answer.nearest:
            assert feasible(nearest, legs, places)
            if demand.requires_encryption and feasible(Demand(UNIT, requires_encryption=True), legs, places):
                assert nearest.requires_encryption
            if demand == Demand(demand.guaranteed_bps):
                assert not feasible(Demand(min(nearest.rates_bps) + UNIT), legs, places)
        else:
            assert not feasible(Demand(UNIT), legs, places)
    assert outcomes == {"admitted", "bandwidth", "cpu", "latency", "loss", "encryption"}


def test_matches_compare_like_the_packets_that_they_select():
    ports = {None: (None, 1, 2, 3, 4), "2": (2,), "1-2": (1, 2), "2-3": (2, 3)}
    transports = [*product(["tcp", "udp"], [1, 2, 3, 4]), ("icmp", None), ("gre", None)]
    packets = list(product(transports, map(ip_address, ["10.0.0.1", "10.1.0.1", "11.0.0.1", "::10.0.0.1"])))
    cases = []
    for protocol, port, prefix in product(
        [None, "tcp", "icmp"], ports, [None, "10.0.0.0/8", "10.0.0.0/24", "::/0"]
    ):
        match = {"protocol": protocol, "remote_ports": port, "remote_prefix": prefix}
        if selected := {
            (kind, number, address)
            for (kind, number), address in packets
            if protocol in (None, kind)
            and number in ports[port]
            and (not prefix or address in ip_network(prefix))
        }:
            cases.append(([{name: value for name, value in match.items() if value}], selected))
    for (a, of_a), (b, of_b) in product(cases, repeat=2):
        assert (overlap(a, b), covers(a, b)) == (bool(of_a & of_b), of_a >= of_b), (a, b)

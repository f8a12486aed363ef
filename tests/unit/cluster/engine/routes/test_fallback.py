"""Fallback routing against plain connectivity, on random networks with arbitrary static routes and stale state."""

from dataclasses import replace
from itertools import permutations
from random import Random

import pytest

from apps.cluster.engine.routes.fallback import Advert, Router, decide, link_cost_us, with_fallback
from apps.cluster.engine.routes.planner import arborescence_routes
from apps.cluster.engine.routes.shortest_paths import shortest_path_routes
from apps.cluster.engine.routes.values import ControlNetwork, Routes
from tests.support.examples import examples
from tests.unit.cluster.engine.routes.networks import K33, delay_ms, failures_of, has_way, network


class Simulation:
    """Switches that exchange advertisements in rounds."""

    def __init__(self, one: ControlNetwork, static: Routes) -> None:
        self.one, self.static = one, static
        self.received = {switch: {} for switch in one.switches}
        self.routers = {
            switch: Router(
                static.tables[switch],
                [member for member, home in one.members.items() if home == switch],
                {link.name: link_cost_us(link.delay_ms) for link in one.links if switch in (link.a, link.b)},
                len(one.switches),
            )
            for switch in one.switches
        }

    def step(self, bypassed, blocked, is_lost=lambda: False) -> None:
        for received in self.received.values():
            received.update({link: {} for link in blocked})
        self.decisions = {
            name: decide(router, bypassed, self.received[name]) for name, router in self.routers.items()
        }
        for link in self.one.links:
            for start, end in permutations((link.a, link.b)):
                if not is_lost():
                    self.received[end][link.name] = self.decisions[start].adverts[link.name]

    def settle(self, failed, blocked=(), lossy=()) -> Routes:
        """Return the routes after the promised number of rounds. Blocked links carry no advertisements."""
        for _ in range(2 * len(self.routers) + 1):
            self.step({*failed, *lossy}, {*failed, *blocked})
        settled = self.decisions
        self.step({*failed, *lossy}, {*failed, *blocked})
        assert self.decisions == settled

        def ports(switch, in_port, member):
            detour = settled[switch].detours.get((in_port, member))
            static = self.static.tables[switch][in_port][member]
            return [detour] if detour else sorted(static, key=lambda port: port in lossy)

        return rewritten(self.static, ports)


def rewritten(routes: Routes, ports) -> Routes:
    return Routes(
        {
            switch: {
                port: {member: tuple(ports(switch, port, member)) for member in row}
                for port, row in table.items()
            }
            for switch, table in routes.tables.items()
        }
    )


def random_simulation(rng: Random) -> Simulation:
    """Return a connected multigraph whose static routes are full of loops and dead ends."""
    names = [f"s{index}" for index in range(rng.randint(2, 10))]
    links = [(name, rng.choice(names[:index])) for index, name in enumerate(names) if index]
    links += [tuple(rng.sample(names, 2)) for _ in range(rng.randint(0, 12))]
    one = network(links, rng.sample(names, min(3, len(names))), [rng.choice((1, 2, 50)) for _ in links])
    own = {name: [link.name for link in one.links if name in (link.a, link.b)] for name in names}
    static = rewritten(
        shortest_path_routes(one), lambda at, *_: rng.sample(own[at], rng.randint(1, len(own[at])))
    )
    simulation = Simulation(one, static)
    for name in names:
        for link in own[name]:
            stale = Advert(rng.randrange(5), rng.random() < 0.5, rng.randrange(9000), rng.randrange(5))
            simulation.received[name][link] = dict.fromkeys(one.members, stale)
    return simulation


def some_links(rng: Random, one: ControlNetwork) -> set[str]:
    share = rng.random() * 0.7
    return {link.name for link in one.links if rng.random() < share}


def test_exactly_the_connected_pairs_are_delivered() -> None:
    for seed in range(examples(450)):
        rng = Random(seed)
        simulation = random_simulation(rng)
        one = simulation.one
        for _ in range(rng.randrange(6)):  # links flap, and messages are lost
            simulation.step(some_links(rng, one), (), lambda rng=rng: rng.random() < 0.4)
        failed = some_links(rng, one)
        lossy = some_links(rng, one) if seed % 2 else set()
        routes = simulation.settle(failed, lossy=lossy)
        for start, end in permutations(one.members, 2):
            is_connected = has_way(one, start, end, failed)
            assert (delay_ms(one, routes, start, end, failed) is not None) == is_connected, seed
            assert (end not in simulation.decisions[one.members[start]].unreachable) == is_connected, seed
            if has_way(one, start, end, failed | lossy):
                assert delay_ms(one, routes, start, end, failed | lossy) is not None, seed


def test_partial_deployment_is_predicted_and_never_worse_than_static_routes() -> None:
    for seed in range(examples(450)):
        rng = Random(seed)
        simulation = random_simulation(rng)
        one, static = simulation.one, simulation.static
        failed, blocked = some_links(rng, one), some_links(rng, one)
        routes = simulation.settle(failed, blocked)
        model = with_fallback(one, static, {link.name for link in one.links} - failed - blocked)
        for pair in permutations(one.members, 2):
            real, predicted, before = (
                delay_ms(one, each, *pair, failed) is not None for each in (routes, model, static)
            )
            assert real == predicted >= before, seed


def test_detours_are_shortest_paths_and_end_with_the_failure() -> None:
    for seed in range(examples(150)):
        rng = Random(seed)
        one = random_simulation(rng).one
        simulation, failed = Simulation(one, shortest_path_routes(one)), some_links(rng, one)
        remaining = shortest_path_routes(
            replace(one, links=tuple(x for x in one.links if x.name not in failed))
        )
        routes = simulation.settle(failed)
        for pair in permutations(one.members, 2):
            assert delay_ms(one, routes, *pair, failed) == pytest.approx(
                delay_ms(one, remaining, *pair, ())
            ), seed
        assert simulation.settle(()) == simulation.static


def test_static_routes_that_deliver_are_kept() -> None:
    static = arborescence_routes(K33, effort=2_000)
    simulation = Simulation(K33, static)
    for failed in failures_of(K33, 2):
        routes = simulation.settle(failed)
        for pair in permutations(K33.members, 2):
            assert delay_ms(K33, routes, *pair, failed) == delay_ms(K33, static, *pair, failed)

"""Fallback routing between real agents and kernels, without a portal. ``bench cluster --only fallback`` has times."""

import socket
from itertools import combinations, cycle
from random import Random

import pytest

from apps.cluster.agent.switches.fallback import Fallback
from apps.cluster.agent.switches.routes import interfaces_now
from apps.cluster.agent.switches.spec import parse_switch_spec
from apps.cluster.engine.routes.adjacency import PORT
from apps.cluster.engine.routes.planner import arborescence_routes
from nfvportal.common.errors import InvalidInputError
from tests.bed.switches import ROLE, Switches, connected_pairs
from tests.device.cluster.agent.switch_specs import GOOD, change
from tests.device.in_namespace import add_wire, in_namespace
from tests.support.examples import examples
from tests.support.waiting import wait_until
from tests.unit.cluster.engine.routes.networks import K33, delay_ms

IDLE = {"bypassed": [], "rerouted": [], "unreachable": [], "error": ""}
LINK = {"address": "10.1.0.1", "cost_us": 1000, "key": "k" * 32}
SPEC = change(GOOD, "clusters.0.fallback", {"switch_count": 2, "attached": [], "links": {"x": LINK}})


def wait_connected(switches, failed) -> None:
    wait_until(lambda: all(switches.all_arrive(failed) for _ in range(20)), f"delivery without {failed}")


def status(agent):
    """Return the last report of fallback routing."""
    rows = agent.rows(ROLE, "fallback")
    return rows[-1]["fallback"] if rows else {}


@in_namespace
def test_members_reconnect_after_failures_that_defeat_the_static_routes(tmp_path) -> None:
    routes = arborescence_routes(K33, effort=2_000)
    harmful = [
        failed
        for failed in combinations([link.name for link in K33.links], 4)
        if any(delay_ms(K33, routes, *pair, failed) is None for pair in connected_pairs(K33, failed))
    ]
    kinds = cycle(("carrier", "silent", "one-way"))
    switches = Switches(K33)
    with switches.agents(tmp_path, routes) as agents:
        for name, agent in agents.items():
            idle = {**IDLE, "adjacent": sorted(switches.ports[name])}
            wait_until(lambda agent=agent, idle=idle: status(agent) == idle, "all neighbours are adjacent")
        planned = switches.kernel_routes()
        for index, failed in enumerate(Random(1).sample(harmful, examples(9))):
            with switches.failed(dict(zip(failed, kinds, strict=False))):
                wait_connected(switches, failed)
                if index == 0:  # the later sets depend on the restarted agent
                    rerouting, *_ = wait_until(
                        lambda: [agent for agent in agents.values() if status(agent)["rerouted"]], "a report"
                    )
                    rerouting.stop()
                    rerouting.start("--roles", ROLE)
            wait_until(
                lambda: switches.kernel_routes() == planned, "the planned routes are back", every_s=0.1
            )

        with switches.failed(dict.fromkeys(switches.ports["s1"], "carrier")):
            wait_until(lambda: status(agents["s2"])["unreachable"] == ["at s1"], "the partition is reported")
            wait_connected(switches, switches.ports["s1"])


@in_namespace
def test_a_port_in_use_is_reported_and_retried() -> None:
    add_wire("eth1", "10.1.0.1/30")
    fallback = Fallback()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        other.bind(("10.1.0.1", PORT))
        fallback.configure(parse_switch_spec(SPEC), interfaces_now())
        fallback.exchange(0.0, ["eth1"], ["eth1"])
        assert fallback.status()[1]["error"] == "port 4797 of 10.1.0.1 is used by another program"
    fallback.configure(parse_switch_spec(SPEC), interfaces_now())
    assert fallback.status()[1]["error"] == ""
    fallback.close()


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("switch_count", 101),
        ("attached", ["z"]),
        ("links.y", LINK),
        ("links.x.key", "short"),
        ("links.x.cost_us", 0),
    ],
)
def test_an_invalid_spec_is_rejected_by_field(path: str, value: object) -> None:
    with pytest.raises(InvalidInputError) as caught:
        parse_switch_spec(change(SPEC, f"clusters.0.fallback.{path}", value))
    assert caught.value.field == f"clusters.0.fallback.{path}"

"""Role ``cluster.switch`` in six real kernels: routes are installed, kept, led around failures and withdrawn."""

import asyncio
import json
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from itertools import permutations
from pathlib import Path
from typing import Any

import pytest

from apps.cluster.agent.switches.role import Switch
from apps.cluster.agent.switches.spec import parse_switch_spec
from apps.cluster.engine.routes.planner import arborescence_routes
from apps.cluster.engine.routes.shortest_paths import shortest_path_routes
from apps.cluster.engine.routes.values import Routes
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.syscalls import inside_network
from tests.device.cluster.agent.switch_specs import GOOD, change
from tests.device.in_namespace import in_namespace, ip
from tests.support.waiting import wait_until
from tests.unit.cluster.engine.routes.networks import K33
from tests.unit.cluster.kernels import Kernels, batch

ROUTES = arborescence_routes(K33, effort=2_000)
# An operator's entries, and a WAN gateway's.
OTHERS = """rule add pref 77 lookup 7777
route add 192.0.2.0/24 dev lo table 7777
rule add pref 9500 lookup 0x4e450001 protocol 201
route add 192.0.2.0/24 dev lo table 0x4e450001 proto 201
"""


class Context:
    """Keeps events, and a folder for the role."""

    def __init__(self, device: str, folder: Path) -> None:
        self.device, self.role, self.state_dir = device, "cluster.switch", folder / device
        self.state_dir.mkdir()
        self.events: list[tuple[str, Mapping[str, object]]] = []

    def emit(self, event: str, data: Mapping[str, object], at_s: float | None = None) -> None:
        self.events.append((event, data))

    def sample(self, columns: Mapping[str, Any]) -> None:
        raise AssertionError("switches send events only")


class Bed:
    """Six kernels with the role in each."""

    def __init__(self, folder: Path) -> None:
        self.kernels = Kernels(K33)
        self.contexts = {name: Context(name, folder) for name in K33.switches}
        self.roles: dict[str, Switch] = {}
        self.start()

    def start(self) -> None:
        """Begin a life of the roles."""
        for name, space in self.kernels.spaces.items():
            with inside_network(space):
                self.roles[name] = Switch(self.contexts[name])

    def spec(self, switch: str, routes: Routes = ROUTES) -> dict[str, Any]:
        ports = {
            name: {"interface": port.interface, "next_hop": port.next_hop}
            for name, port in self.kernels.ports[switch].items()
        }
        row = {
            "number": 3, "source": self.kernels.own(switch), "members": self.kernels.addresses, "ports": ports,
            "table": routes.tables[switch],
        }  # fmt: skip
        spec: dict[str, Any] = json.loads(json.dumps({"clusters": [row]}))
        return spec

    def apply(self, routes: Routes = ROUTES) -> None:
        for name, role in self.roles.items():
            with inside_network(self.kernels.spaces[name]):
                asyncio.run(role.apply(self.spec(name, routes)))

    def end(self, how: Callable[[Switch], Any]) -> None:
        for name, role in self.roles.items():
            with inside_network(self.kernels.spaces[name]):
                asyncio.run(how(role))

    def shown(self, switch: str = "s1") -> list[str]:
        """What the kernel of a switch holds, in no order."""
        with inside_network(self.kernels.spaces[switch]):
            return sorted((ip("-4 rule") + ip("-4 route show table all") + ip("netconf")).splitlines())

    def all_arrive(self) -> bool:
        return all(self.kernels.arrives(*pair) for pair in permutations(K33.members, 2))


@contextmanager
def bed() -> Iterator[Bed]:
    with tempfile.TemporaryDirectory() as folder:
        one = Bed(Path(folder))
        try:
            yield one
        finally:
            one.end(Switch.close)


@in_namespace
def test_routes_are_installed_kept_exchanged_and_withdrawn() -> None:
    with bed() as one:
        with inside_network(one.kernels.spaces["s1"]):
            batch(OTHERS)
        before = one.shown()
        assert not one.all_arrive()
        one.apply()
        assert one.all_arrive()
        installed = one.shown()
        one.apply()
        assert one.shown() == installed

        with inside_network(one.kernels.spaces["s1"]):
            batch("route flush proto 202 table all\nrule del iif link0\n")
        one.apply()
        assert one.shown() == installed

        one.apply(shortest_path_routes(K33))
        assert one.all_arrive()
        assert len(one.shown()) < len(installed)
        one.apply()
        assert one.shown() == installed

        one.end(Switch.close)
        one.start()  # a later life withdraws what an earlier one made
        one.end(Switch.withdraw)
        assert one.shown() == before


@in_namespace
def test_the_entries_of_earlier_releases_are_taken_over(monkeypatch) -> None:
    with bed() as one:
        with monkeypatch.context() as earlier:
            earlier.setattr("apps.cluster.agent.switches.routes.PROTECTION_PROTOCOL", 201)
            one.apply()
        before = one.shown()
        assert [line for line in before if "proto 201" in line]
        one.end(Switch.close)
        one.start()
        one.apply()
        assert one.shown() == sorted(line.replace("proto 201", "proto 202") for line in before)
        assert one.all_arrive()


def silence(one: Bed, link: str, is_silent: bool = True) -> None:
    """Drop what arrives at both ends, or no longer; carriers stay."""
    for end, ports in one.kernels.ports.items():
        if link in ports:
            drop = (
                f"chain gray {{ type filter hook ingress device {ports[link].interface} priority 0; drop; }};"
            )
            with inside_network(one.kernels.spaces[end]):
                command = f"table netdev t {{ {drop} }}" if is_silent else "delete table netdev t"
                subprocess.run(["nft", command], check=True)


@in_namespace
def test_links_that_fail_are_passed_over_until_they_are_clean_again() -> None:
    """How soon, ``manage.py bench cluster --only protection`` tells."""
    gray, cut = (K33.links[index].name for index in (0, 4))  # s1-s4, s2-s5
    with bed() as one:
        one.apply()
        wait_until(one.all_arrive, "packets pass, and neighbours have answered probes")
        installed, context = one.shown(), one.contexts["s1"]

        silence(one, gray)
        wait_until(lambda: context.events, "the link is passed over")
        moved = one.shown()
        assert context.events == [("cluster.link_avoided", {"link": gray, "why": "loses packets"})]
        assert one.roles["s1"].snapshot() == {"clusters": [3], "passed_over": [gray]}
        wait_until(one.all_arrive, "packets are led around")
        one.apply()  # compares with the kernel, which moving does not
        assert one.shown() == moved != installed

        silence(one, gray, is_silent=False)
        wait_until(lambda: context.events[1:], "the link is used again")
        assert one.shown() == installed
        assert context.events[1:] == [("cluster.link_readmitted", {"link": gray, "why": ""})]

        one.kernels.cut([cut])
        wait_until(lambda: one.contexts["s2"].events, "the lost carrier is seen")
        assert one.contexts["s2"].events == [("cluster.link_avoided", {"link": cut, "why": "has no carrier"})]
        wait_until(one.all_arrive, "packets are led around")


@in_namespace
def test_links_that_were_gray_before_are_passed_over_soon() -> None:
    with bed() as one:
        for link in (K33.links[0].name, K33.links[4].name):
            silence(one, link)
        one.apply()
        wait_until(one.all_arrive, "packets find ways around the broken links")


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("clusters.0.number", 0),
        ("clusters.0.source", "here"),
        ("clusters.0.members.a", "fe80::1"),
        ("clusters.0.ports.x.interface", "../eth1"),
        ("clusters.0.ports.x.next_hop", "10.1.0"),
        ("clusters.0.table.x", {"b": []}),
        ("clusters.0.table.x", {"a": ["y"]}),
        ("clusters.0.table.y", {}),
        ("clusters.0.more", 1),
    ],
)
def test_a_spec_that_makes_no_sense_is_refused_by_field(path: str, value: object) -> None:
    assert parse_switch_spec(GOOD)[0].table[""] == {"a": ("x",)}
    with pytest.raises(InvalidInputError) as caught:
        parse_switch_spec(change(GOOD, path, value))
    assert caught.value.field == path

"""Role ``cluster.switch`` in six real kernels: routes are installed, kept, led around failures and withdrawn."""

import asyncio
import json
from collections.abc import Callable, Mapping
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from apps.cluster.agent.switches.role import Switch
from apps.cluster.agent.switches.spec import parse_switch_spec
from apps.cluster.engine.routes.planner import arborescence_routes
from apps.cluster.engine.routes.shortest_paths import shortest_path_routes
from apps.cluster.engine.routes.values import Routes
from nfvportal.common.errors import InvalidInputError
from tests.bed.network import at, ip
from tests.bed.switches import Switches
from tests.device.cluster.agent.switch_specs import GOOD, change
from tests.device.in_namespace import in_namespace
from tests.support.waiting import wait_until
from tests.unit.cluster.engine.routes.networks import K33

ROUTES = arborescence_routes(K33, effort=2_000)
# An operator's entries, and a WAN gateway's.
OTHERS = (
    "rule add pref 77 lookup 7777",
    "route add 192.0.2.0/24 dev lo table 7777",
    "rule add pref 9500 lookup 0x4e450001 protocol 201",
    "route add 192.0.2.0/24 dev lo table 0x4e450001 proto 201",
)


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


class Roles:
    """The role on every switch, in the test's process."""

    def __init__(self, switches: Switches, folder: Path) -> None:
        self._switches = switches
        self.contexts = {name: Context(name, folder) for name in K33.switches}
        self.by_switch: dict[str, Switch] = {}
        self.start()

    def start(self) -> None:
        """Begin a life of the roles."""
        for name, context in self.contexts.items():
            with at(name):
                self.by_switch[name] = Switch(context)

    def apply(self, routes: Routes = ROUTES) -> None:
        for name, role in self.by_switch.items():
            with at(name):
                asyncio.run(role.apply(json.loads(json.dumps(self._switches.spec(name, routes)))))

    def end(self, how: Callable[[Switch], Any]) -> None:
        for name, role in self.by_switch.items():
            with at(name):
                asyncio.run(how(role))

    def close(self) -> None:
        self.end(Switch.close)


def shown() -> list[str]:
    """Return what the kernel of s1 holds, in no order."""
    return sorted(ip("s1", "-4 rule", "-4 route show table all", "netconf").splitlines())


@in_namespace
def test_routes_are_installed_kept_exchanged_and_withdrawn(tmp_path) -> None:
    switches = Switches(K33)
    with closing(Roles(switches, tmp_path)) as roles:
        ip("s1", *OTHERS)
        before = shown()
        assert not switches.all_arrive()
        roles.apply()
        wait_until(switches.all_arrive, "packets pass")
        installed = shown()
        roles.apply()
        assert shown() == installed

        ip("s1", "route flush proto 202 table all", "rule del iif link0")
        roles.apply()
        assert shown() == installed

        roles.apply(shortest_path_routes(K33))
        wait_until(switches.all_arrive, "packets pass")
        assert len(shown()) < len(installed)
        roles.apply()
        assert shown() == installed

        roles.close()
        roles.start()  # a later life withdraws what an earlier one made
        roles.end(Switch.withdraw)
        assert shown() == before


@in_namespace
def test_the_entries_of_earlier_releases_are_taken_over(tmp_path, monkeypatch) -> None:
    switches = Switches(K33)
    with closing(Roles(switches, tmp_path)) as roles:
        with monkeypatch.context() as earlier:
            earlier.setattr("apps.cluster.agent.switches.routes.PROTECTION_PROTOCOL", 201)
            roles.apply()
        before = shown()
        assert [line for line in before if "proto 201" in line]
        roles.close()
        roles.start()
        roles.apply()
        assert shown() == sorted(line.replace("proto 201", "proto 202") for line in before)
        wait_until(switches.all_arrive, "packets pass")


@in_namespace
def test_links_that_fail_are_passed_over_until_they_are_clean_again(tmp_path) -> None:
    """How soon, ``manage.py bench cluster --only protection`` tells."""
    gray, cut = (K33.links[index].name for index in (0, 4))  # s1-s4, s2-s5
    switches = Switches(K33)
    with closing(Roles(switches, tmp_path)) as roles:
        roles.apply()
        wait_until(switches.all_arrive, "packets pass, and neighbours have answered probes")
        installed, context = shown(), roles.contexts["s1"]

        with switches.failed({gray: "silent"}):
            wait_until(lambda: context.events, "the link is passed over")
            moved = shown()
            assert context.events == [("cluster.link_avoided", {"link": gray, "why": "loses packets"})]
            assert roles.by_switch["s1"].snapshot() == {"clusters": [3], "passed_over": [gray]}
            wait_until(switches.all_arrive, "packets are led around")
            roles.apply()  # compares with the kernel, which moving does not
            assert shown() == moved != installed

        wait_until(lambda: context.events[1:], "the link is used again")
        assert shown() == installed
        assert context.events[1:] == [("cluster.link_readmitted", {"link": gray, "why": ""})]

        with switches.failed({cut: "carrier"}):
            wait_until(lambda: roles.contexts["s2"].events, "the lost carrier is seen")
            assert roles.contexts["s2"].events == [
                ("cluster.link_avoided", {"link": cut, "why": "has no carrier"})
            ]
            wait_until(switches.all_arrive, "packets are led around")


@in_namespace
def test_links_that_were_gray_before_are_passed_over_soon(tmp_path) -> None:
    switches = Switches(K33)
    gray = {K33.links[index].name: "silent" for index in (0, 4)}
    with closing(Roles(switches, tmp_path)) as roles, switches.failed(gray):
        roles.apply()
        wait_until(switches.all_arrive, "packets find ways around the broken links")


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

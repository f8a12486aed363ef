"""The lab's branch with offline agents: what their journals tell, and what its packets do."""

import json
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from apps.wan.pairs.agent.links.stall_profiles import StallProfiles
from apps.wan.pairs.engine.silence_habit import SilenceHabit
from nfvportal.lab.bring_up import require_tools
from nfvportal.lab.client import LabClient
from nfvportal.lab.isolation import probe_isolation
from nfvportal.lab.launch import launched_lab
from tests.bed.offline import AgentFiles
from tests.bed.wan_specs import ROLE
from tests.support.journal import journal_of
from tests.support.waiting import PATIENCE_S, wait_until

LINKS = {"fiber": (50_000_000, 1), "dsl": (20_000_000, 5), "lte": (10_000_000, 9)}
HOME = {"1": "fiber", "2": "dsl", "3": "lte"}
ECHO = [sys.executable, "-m", "tests.device.wan.agent.echo"]
GATEWAYS = ("gw-a", "gw-b")
HOST_SPEC = {
    "interface": "lan0",
    "addresses": [
        {"index": index, "address": f"10.1.{index}.10/24", "gateway": f"10.1.{index}.1"}
        for index in (1, 2, 3)
    ],
    "subflow_limit": 8,
    "add_addr_accepted": 8,
}


def gateway_spec(side: str, multiplier: int = 5) -> dict[str, Any]:
    """Return the spec of one gateway, as the portal would send it."""
    here, there = (0, 1) if side == "a" else (1, 0)
    return {
        "side": side,
        "links": [
            {
                "name": name,
                "interface": f"wan-{name}",
                "local": f"192.0.2.{first + here}",
                "peer": f"192.0.2.{first + there}",
                "rate_bps": rate_bps,
            }
            for name, (rate_bps, first) in LINKS.items()
        ],
        "virtual_subnets": [
            {"index": at, "prefix": f"10.1.{at}.0/24", "default": at == 1} for at in (1, 2, 3)
        ],
        "remote_prefixes": ["10.2.0.0/24"] if side == "a" else [],
        "home": HOME,
        "map": HOME,
        "epoch": 1,
        "probe": {"interval_ms": 10, "multiplier": multiplier, "port": 4785, "key": "5a" * 32},
        "hold_down": {"clean_count": 20, "base_s": 0.2, "max_s": 1},
        "reroute": True,
    }


class GatewayJournal(AgentFiles):
    """A gateway's agent in the lab, with its events folded to the present state of its links."""

    mark = 0  # the length of the journal when the branch was last restored

    def news(self, kind: str) -> list[dict[str, Any]]:
        """Return the data of the events of a type since the mark."""
        return [line["data"] for line in journal_of(self.folder)[self.mark :] if line.get("event") == kind]

    def failures(self) -> list[tuple[str, str]]:
        """Return (link, direction) of the failures since the mark."""
        return [(data["link"], data["direction"]) for data in self.news("wan.link_failed")]

    def links_and_map(self) -> tuple[dict[str, str], dict[str, str]]:
        """Return (link -> state, map)."""
        states: dict[str, str] = {}
        mapping: dict[str, str] = {}
        for event in journal_of(self.folder):
            if "event" not in event:
                continue
            data = event["data"]
            if event["event"] == "wan.gateway.state":
                (data,) = data["pairs"]
                states = {link["name"]: link["state"] for link in data["links"]}
            elif event["event"] == "wan.link_failed":
                states[data["link"]] = "down"
            elif event["event"] == "wan.link_restored":
                states[data["link"]] = "up"
            mapping = data.get("map", mapping)
        return states, mapping

    def is_well(self) -> bool:
        """Whether every link works and every virtual subnet is at home. On a busy machine all links pause at times."""
        states, mapping = self.links_and_map()
        return (
            states.keys() == LINKS.keys()
            and {"up", "pausing"}.issuperset(states.values())
            and mapping == HOME
        )


class Branch:
    """The running lab and the journals of its gateways."""

    def __init__(self, lab: LabClient | None, agents: Path) -> None:
        self.lab = lab
        self.journals = {
            name: GatewayJournal(agents / name, partial(self._reload, name)) for name in GATEWAYS
        }

    def _reload(self, node: str) -> None:
        if self.lab is not None:
            self.lab.agent_reload(node)

    def is_well(self) -> bool:
        """Whether both gateways say that all is well."""
        return all(journal.is_well() for journal in self.journals.values())

    def mend(self) -> None:
        """Clear all faults, wait until all is well again, and count events from here."""
        for link in self.lab.status()["links"]:
            if link["fault"] is not None:
                self.lab.clear(link["name"])
        try:
            wait_until(self.is_well, "all links are up again and the map is at home")
        except AssertionError as error:
            told = {name: journal.links_and_map() for name, journal in self.journals.items()}
            raise AssertionError(f"{error}: {told}") from None
        for journal in self.journals.values():
            journal.mark = len(journal_of(journal.folder))

    def configure(self, spec_of: Callable[[str], dict[str, Any]]) -> None:
        """Give each gateway the spec for its side, and wait until both have applied them."""
        for side in "ba":
            self.journals[f"gw-{side}"].want(ROLE, spec_of(side))
        for journal in self.journals.values():
            journal.wait_applied()

    def wait_both(self, condition: Callable[[GatewayJournal], object], what: str) -> None:
        """Wait until a condition holds at both gateways."""
        for name, journal in self.journals.items():
            wait_until(lambda journal=journal: condition(journal), f"{name}: {what}")  # type: ignore[misc]

    def output(self, node: str, command: str, timeout_s: float = PATIENCE_S) -> str:
        """Return what a command prints in a node."""
        result = self.lab.exec(node, command.split(), timeout_s=timeout_s)
        assert result["exit_code"] == 0, result
        return str(result["stdout"])

    def link_of(self, index: int, gateway: str = "gw-a") -> str:
        """Return the link by which a gateway's kernel would send a packet of a virtual subnet."""
        ends = "10.2.0.10", f"10.1.{index}.10"
        target, source = ends if gateway == "gw-a" else ends[::-1]
        (route,) = json.loads(self.output(gateway, f"ip -json route get {target} from {source} iif lan0"))
        return str(route["dev"]).removeprefix("wan-")


@contextmanager
def running_branch(multiplier: int = 5, habits: Mapping[str, SilenceHabit] | None = None) -> Iterator[Branch]:
    """Run topology branch, all agents offline on specs of ours; ``habits`` are what gateways know of links already."""
    if reason := require_tools() or probe_isolation():
        pytest.skip(f"no lab: {reason}")
    with tempfile.TemporaryDirectory(prefix="nfvlab-") as name:
        agents = Path(name) / "agents"
        branch = Branch(None, agents)
        AgentFiles(agents / "branch-host", lambda: None).want("wan.host", HOST_SPEC)
        for node, journal in branch.journals.items():
            journal.want(ROLE, gateway_spec(node[-1], multiplier))
            (journal.folder / ROLE).mkdir()
            StallProfiles(journal.folder / ROLE).save(habits or {})
        arguments = ["--agents-dir", str(agents), "--portal", "none", "--journal"]
        with launched_lab(Path(name), "branch", arguments) as client:
            branch.lab = client
            wait_until(branch.is_well, "all links are up and the map is at home")
            yield branch


class Pings:
    """A datagram every 10 ms from the branch's host to the headquarters and back, in the background."""

    def __init__(self, branch: Branch, count: int, index: int = 1) -> None:
        self._lab, self._count = branch.lab, count
        self._result: dict[str, Any] = {}
        with tempfile.NamedTemporaryFile(prefix="ready-", dir=branch.lab.socket_path.parent) as file:
            ready = Path(file.name)
        words = ["ask", f"10.1.{index}.10", "10.2.0.10", str(count), str(ready)]
        self._threads = [
            threading.Thread(target=self._lab.exec, args=("hq-server", [*ECHO, "serve"], PATIENCE_S)),
            threading.Thread(target=self._ask, args=(words,)),
        ]
        for thread in self._threads:
            thread.start()
        wait_until(ready.exists, "datagrams come back")

    def _ask(self, words: list[str]) -> None:
        self._result = self._lab.exec("branch-host", [*ECHO, *words], timeout_s=120)

    def finish(self) -> tuple[int, set[int]]:
        """Return how many were sent and the numbers of those that came back."""
        for thread in self._threads:
            thread.join()
        assert self._result["exit_code"] == 0, self._result
        return self._count, set(json.loads(self._result["stdout"]))


@pytest.fixture(scope="module")
def whole_branch() -> Iterator[Branch]:
    """Topology branch, all links up and the map at home."""
    with running_branch() as branch:
        yield branch


@pytest.fixture
def branch(whole_branch: Branch) -> Iterator[Branch]:
    """The branch, well before the test and mended after it."""
    whole_branch.mend()
    yield whole_branch
    whole_branch.mend()

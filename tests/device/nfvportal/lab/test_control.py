"""The topology ``control``: a real etcd cluster over six switches, and faults that the kernel carries out."""

import json
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from nfvportal.common.errors import InvalidInputError
from nfvportal.lab.client import LabClient
from nfvportal.lab.launch import launched_lab
from nfvportal.lab.topology import load_topology
from tests.device.nfvportal.lab.command import lab_command
from tests.support.waiting import wait_until

MEMBERS = [f"ctl-{number}" for number in range(1, 6)]
ASK = """
import sys
from http.client import HTTPConnection
connection = HTTPConnection(sys.argv[1], 2379, timeout=2)
connection.request("POST", sys.argv[2], sys.argv[3])
print(connection.getresponse().read().decode())
"""


@pytest.fixture(scope="module")
def lab(lab_allowed: None) -> Iterator[LabClient]:
    """The topology, with its programs; tests share it."""
    with (
        tempfile.TemporaryDirectory(prefix="nfvlab-") as directory,
        launched_lab(Path(directory), "control") as client,
    ):
        yield client


@pytest.fixture(autouse=True)
def no_fault_left(lab: LabClient) -> Iterator[None]:
    yield
    status = lab.status()
    for broken in (*status["links"], *status["pairs"]):
        if broken["fault"]:
            lab.clear(broken["name"])


def ask(lab: LabClient, member: str, path: str, **body: object) -> dict[str, Any]:
    """What a member answers to its own node; empty when it does not."""
    address = load_topology("control").node(member).address
    done = lab.exec(member, [sys.executable, "-ISc", ASK, str(address), path, json.dumps(body)])
    return dict(json.loads(done["stdout"])) if done["exit_code"] == 0 else {}


def leaders(lab: LabClient, members: list[str] = MEMBERS) -> list[str]:
    """Whom each member takes for the leader."""
    return [str(ask(lab, member, "/v3/maintenance/status").get("leader", "")) for member in members]


def wait_for_leader(lab: LabClient, members: list[str] = MEMBERS) -> None:
    def is_led() -> bool:
        told = set(leaders(lab, members))
        return len(told) == 1 and "" not in told and "0" not in told

    wait_until(is_led, "all members follow one leader", every_s=0.1)


def cut_pairs(lab: LabClient) -> set[str]:
    """The directed pairs of members along which no datagram arrives now, without the names' common beginning."""
    return {pair.replace("ctl-", "") for pair in lab.self_test()["failed"]}


def test_members_elect_a_leader_and_keep_their_log_when_killed(lab: LabClient) -> None:
    wait_for_leader(lab)
    assert ask(lab, "ctl-1", "/v3/kv/put", key="a2V5", value="dmFsdWU=")["header"]
    killed = {member: lab.program_signal(member, "KILL")["pid"] for member in MEMBERS}

    def is_back() -> bool:
        programs = {node["name"]: node["program"] for node in lab.status()["nodes"]}
        return all(programs[member]["pid"] not in {pid, None} for member, pid in killed.items())

    wait_until(is_back, "all members run again")
    wait_for_leader(lab)
    assert ask(lab, "ctl-5", "/v3/kv/range", key="a2V5")["kvs"][0]["value"] == "dmFsdWU="


def test_a_member_without_a_way_to_the_others_has_no_leader(lab: LabClient) -> None:
    wait_for_leader(lab)
    lab.fault("ctl3-sw3", "blackhole")
    others = [member for member in MEMBERS if member != "ctl-3"]
    wait_until(lambda: leaders(lab, ["ctl-3"]) in (["0"], [""]), "the member knows no leader", every_s=0.1)
    wait_for_leader(lab, others)
    lab.clear("ctl3-sw3")
    wait_for_leader(lab)


ONE_WAY = {"1>2", "1>3", "1>5", "4>2"}
BOTH_WAYS = ONE_WAY | {pair[::-1] for pair in ONE_WAY}


@pytest.mark.parametrize(
    ("link", "kind", "value", "cut"),
    [
        ("sw1-sw2", "carrier", None, BOTH_WAYS),
        ("sw1-sw2", "blackhole_ab", None, ONE_WAY),
        ("sw1-sw2", "loss", 1.0, BOTH_WAYS),
        ("sw5-sw6", "blackhole", None, set()),
        ("ctl-1~ctl-4", "blackhole", None, {"1>4", "4>1"}),
        ("ctl-1~ctl-4", "blackhole_ba", None, {"4>1"}),
    ],
)
def test_a_fault_cuts_what_passes_there_and_nothing_else(
    lab: LabClient, link: str, kind: str, value: float | None, cut: set[str]
) -> None:
    """Ways are the shortest, so the first link of the middle carries 4 of the 10 pairs."""
    lab.fault(link, kind, value)
    assert cut_pairs(lab) == cut
    lab.clear(link)
    assert cut_pairs(lab) == set()


def test_faults_on_a_link_and_on_pairs_that_use_it_do_not_touch_each_other(lab: LabClient) -> None:
    lab.fault("ctl-1~ctl-4", "blackhole")
    lab.fault("ctl-1~ctl-2", "blackhole_ab")
    lab.fault("ctl1-sw1", "loss", 0.0)
    lab.clear("ctl1-sw1")
    assert cut_pairs(lab) == {"1>4", "4>1", "1>2"}
    text = lab_command(lab, "status")
    assert "ctl-1~ctl-4" in text
    assert "etcd running" in text
    lab.clear("ctl-1~ctl-4")
    assert [pair["name"] for pair in lab.status()["pairs"]] == ["ctl-1~ctl-2"]


def test_only_carrier_loss_is_seen_at_both_ends(lab: LabClient) -> None:
    def has_carrier(node: str, interface: str) -> bool:
        return "LOWER_UP" in lab.exec(node, ["ip", "link", "show", interface])["stdout"]

    both = (("sw-1", "to-sw-2"), ("sw-2", "to-sw-1"))
    lab.fault("sw1-sw2", "blackhole")
    assert all(has_carrier(*end) for end in both)
    lab.fault("sw1-sw2", "carrier")
    wait_until(lambda: not any(has_carrier(*end) for end in both), "both ends lose carrier")
    lab.clear("sw1-sw2")
    wait_until(lambda: all(has_carrier(*end) for end in both), "both ends regain carrier")


@pytest.mark.parametrize(
    ("link", "kind", "value", "seed", "field"),
    [
        ("sw1-sw2", "delay", 5.0, None, "kind"),
        ("sw1-sw2", "rate", 1e6, None, "kind"),
        ("sw1-sw2", "loss", 0.5, 7, "seed"),
        ("ctl-1~ctl-4", "carrier", None, None, "kind"),
        ("ctl-4~ctl-1", "blackhole", None, None, "link"),
        ("ctl-1~sw-2", "blackhole", None, None, "link"),
    ],
)
def test_what_the_kernel_cannot_do_is_refused_by_field(
    lab: LabClient, link: str, kind: str, value: float | None, seed: int | None, field: str
) -> None:
    with pytest.raises(InvalidInputError) as caught:
        lab.fault(link, kind, value, seed=seed)
    assert caught.value.field == field
    assert lab.self_test()["ok"]

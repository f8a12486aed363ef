"""Reads the state of prepared relays."""

from itertools import permutations

from tests.bed.members import ROLE, address_of
from tests.bed.network import ip


def relayed(bed):
    """Return the pairs whose TCP traffic the kernels send into a tunnel."""
    return {
        (name, peer)
        for name, peer in permutations(bed.names, 2)
        if "nfvrelay" in ip(name, f"route get {address_of(peer)} ipproto 6")
    }


def states(line):
    return sorted(one.state for one in line.detours)


def reported_detours(bed):
    """Return every report of the agents that has a detour in use."""
    reports = [row["detours"] for agent in bed.agents.values() for row in agent.rows(ROLE, "detours")]
    return [report for report in reports if report["active"]]

"""Reads the state of prepared relays."""

import json


def relayed(bed):
    """Return the pairs whose TCP traffic the kernels send into a tunnel."""
    return {
        (name, peer)
        for name in bed.hosts
        for peer, host in bed.hosts.items()
        if "nfvrelay" in bed.run(name, "ip", "route", "get", host.address, "ipproto", "6")
    }


def states(line):
    return sorted(one.state for one in line.detours)


def reported_detours(bed):
    """Return every report of the agents that has a detour in use."""
    samples = (
        line for host in bed.hosts.values() for line in (host.folder / "samples").read_text().split("\n")[:-1]
    )
    return [report for line in samples if (report := json.loads(line)["detours"][0])["active"]]

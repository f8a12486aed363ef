"""Reads the state of prepared relays."""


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

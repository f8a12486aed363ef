"""Configurations in which each value of a branch's feature meets each value of every other one."""

import itertools
import random

from tests.system.walk.state import (
    BONDING,
    BRANCHES,
    FIRST,
    HTTP,
    REMOTE_NETWORK,
    SITES,
    TCP,
    UDP,
    ZONES,
)
from tests.system.walk.steps import SPARES

FEATURES = {
    "internet": ("local", "headquarters", "off"),
    "chain": (["outbound"], ["url_filter", f"deny tcp {TCP}"], ["suricata", "appliance"]),
    "guests": (None, ["url_filter"]),
    "nat": (None, True),
    "block": (None, "b"),
    "zone": ZONES,
    "via": ("providers", "headquarters"),
    "rules": ([], [f"deny network:a to sites tcp:{HTTP}", "allow site:hq to network:b"]),
    "classes": ({}, {"bulk": "headquarters"}),
    "slice": (None, {"protocol": "tcp", "functions": ["monitor"]}),
    "reservation": (None, {"protocol": "udp"}),
    **dict.fromkeys(("proxy", "qos", "copies", "disjoint", "fallback", "backup", "bonding"), (False, True)),
}


def maskers(row):
    """Return feature -> the others that drop the traffic by which it would show a fault."""
    own = {name: values[at] for (name, values), at in zip(FEATURES.items(), row, strict=True)}
    blocked = {"block"} if own["block"] else set()
    is_confined = own["zone"] == "isolated" or (own["zone"], own["internet"]) == ("internet_only", "off")
    return {
        "zone": blocked,
        "guests": blocked | {"zone"} if is_confined else blocked,
        "reservation": {"chain"} if "appliance" in own["chain"] else set(),
    }


def pairs_of(row):
    """A row has the position of each feature's value. A feature that is off, or masked by a third, meets nothing."""
    used, masked = (
        [(name, at) for name, at in zip(FEATURES, row, strict=True) if FEATURES[name][at]],
        maskers(row),
    )
    return {
        (one, other)
        for one, other in itertools.combinations(used, 2)
        if {one[0], other[0]}.issuperset((*masked.get(one[0], ()), *masked.get(other[0], ())))
    }


def all_pairs():
    values = [(name, at) for name, own in FEATURES.items() for at, value in enumerate(own) if value]
    return {(one, other) for one, other in itertools.combinations(values, 2) if one[0] != other[0]}


def rows():
    """Yield a covering array. Each row adds as many pairs as it can, with as few features as possible."""
    dice, missing = random.Random(1), all_pairs()

    def merit(row):
        return len((pairs := pairs_of(row)) & missing), -sum(map(bool, row)), len(pairs)

    def improved(row):
        for at, own in [*enumerate(FEATURES.values())] * 2:
            row = max(([*row[:at], value, *row[at + 1 :]] for value in range(len(own))), key=merit)
        return row

    while missing:
        best = max(
            (improved([dice.randrange(len(own)) for own in FEATURES.values()]) for _ in range(15)), key=merit
        )
        missing -= pairs_of(best)
        yield best


def rows_with_standby(found):
    """Return the fewest rows that have all values. A standby doubles the work of its branch."""
    parts = (part for size in range(len(found)) for part in itertools.combinations(found, size + 1))
    values = set().union(*all_pairs())
    return next(
        part for part in parts if {each for row in part for pair in pairs_of(row) for each in pair} == values
    )


def configurations():
    """Yield states. Each has two rows, one at each branch; in the last ones, b2 also has its standby."""
    found = list(rows())
    with_standby = rows_with_standby(found)
    found.sort(key=lambda row: row in with_standby)
    half = len(found) // 2
    for number, both in enumerate(itertools.zip_longest(found[half:], found[:half])):
        state = FIRST | {"hq.connects": number % 2 == 0, "b2.standby": both[0] in with_standby}
        if number % 3 == 1:
            state |= {"hq.uplinks": [1, 2], "hq.internet": "local"}
        for site, row in zip(reversed(BRANCHES), filter(None, both), strict=False):
            own = {name: values[at] for (name, values), at in zip(FEATURES.items(), row, strict=True)}
            own["b"] = {"subnet": 3, "zone": own.pop("zone"), "ipv6": "global"}
            own |= dict.fromkeys(BONDING, own.pop("bonding"))
            own["attachment"] = {"covers_all_networks": True, "on_failure": "closed"}
            for slot, protocol, port, subnet in ((1, "udp", UDP, 1), (2, "tcp", HTTP, 3)):
                target = f"10.{SITES[site]}.{subnet}.10"
                own[f"forward{slot}"] = {
                    "via": own["via"],
                    "protocol": protocol,
                    "port": port,
                    "target": target,
                    "sources": [],
                }
            state |= {f"{site}.{name}": value for name, value in own.items() if name != "via"}
        if number % 2:
            rules = ["allow group:staff to any", "allow any to peer:acme", "allow peer:acme to network:a"]
            state |= {"b1.r": REMOTE_NETWORK, "b1.peer": True, "b1.rules": [*state["b1.rules"], *rules]}
        yield state


def steps_through(states, walk):
    """Yield a file for each state. Each kind of spare takes over once, at a branch in mode "headquarters"."""
    untried = list(SPARES)
    for state in states:
        changed = {key: value for key, value in state.items() if value != walk.state[key]}
        yield {"set": changed, "by": "file"}
        for kind, site in itertools.product(SPARES, BRANCHES):
            step = {"fault": kind, "at": site}
            if kind in untried and state[f"{site}.internet"] == "headquarters" and walk.can_take(step):
                yield step
                untried.remove(kind)
    assert not untried

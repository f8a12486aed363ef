"""Draws steps. Each is a line of JSON:

{"set": {"b1.proxy": true}, "by": "rest"}   change settings of FIRST; "by": "file" applies a configuration file
{"revert": "b1.proxy"}                      have the portal revert the last change of that setting
{"fault": "kill", "at": "b1"}               restart, kill, flush, flap, or one of ``SPARES``
{"refuse": "bridge", "at": "b1"}            try a setting of ``REFUSED``
{"home": true}                              return to FIRST
"""

import random

from tests.system.walk.state import (
    BRANCHES,
    CHAINS,
    DELEGATED,
    EXCEPTING,
    FIRST,
    FOR_B,
    FOR_HOST,
    FOR_NETWORK,
    HOSTS,
    HTTP,
    LATER,
    NOW,
    PEER_NAME,
    PEOPLE,
    REMOTE_NETWORK,
    SITES,
    TCP,
    UDP,
    WEB,
    ZONES,
    address,
    is_managed,
    is_valid,
)

# A fault in which a spare machine takes over, and hands back -> the setting that it needs.
SPARES = {"takeover": "standby", "failover": "backup"}
# Settings that the portal must refuse, at a site with an attachment point: name -> section, and changed fields.
REFUSED = {
    "bridge": ("chains.attachment_points", {"mode": "transparent", "wan_interface": "wan1"}),
    "appliance_on_lan": ("chains.appliances", {"lan_interface": "lana"}),
    "network_on_appliance": ("wan.networks", {"interface": "wall0"}),
    "network_on_loopback": ("wan.networks", {"interface": "lo"}),
}


def has_spare(state, site, kind):
    return state.get(f"{site}.{SPARES[kind]}") and (kind == "takeover" or not state[f"{site}.deleted"])


def draw_rules(dice, old, host_address):
    pick = dice.choice
    if dice.random() < len(old) / 5:
        return dice.sample(old, len(old) // 2)
    if dice.random() < 0.15:
        return [f"deny {host_address} to any", *old]
    ends = [
        "any",
        "any",
        "internet",
        "list:web",
        "addresses:web",
        "sites",
        "network:a",
        "network:b",
        f"zone:{pick(ZONES)}",
        f"site:{pick(list(SITES))}",
    ]
    service = pick(("", "tcp", f"tcp:{TCP}", f"udp:{UDP}", "icmp", f"tcp:{HTTP} udp", "ports:own"))
    service += pick(("", "", "", f" {NOW}", f" {LATER}"))
    is_b1 = host_address.startswith("10.11.")
    ends += [PEER_NAME] * 2 * is_b1
    source = pick(ends + list(PEOPLE) * is_b1)
    destination = pick([each for each in (*ends, "gateway") if not each == source == "list:web"])
    return [f"{pick(('allow', 'deny'))} {source} to {destination} {service.strip()}".strip(), *old]


def draw_value(dice, state, site, name):
    old, pick = state[f"{site}.{name}"], dice.choice
    host = pick([site + each for each in "ab" if state[f"{site}.{each}"]])
    if isinstance(FIRST[f"{site}.{name}"], bool):
        return not old
    if old and FIRST[f"{site}.{name}"] is None and dice.random() < 0.3:
        return None
    match name:
        case "a" | "b":
            new = {
                "subnet": pick((1, 2) if name == "a" else (3, 4)),
                "zone": pick(ZONES),
                "ipv6": pick((True, False, "global", *[DELEGATED] * 2 * (site == "b1"))),
            }
            field = pick(["subnet", "ipv6"] + ["zone"] * 2 * (name == "b"))
            return old | {field: new[field]} if old else new
        case "r":
            return None if old else REMOTE_NETWORK
        case "rules":
            return draw_rules(dice, old, address(state, host))
        case "forward1" | "forward2":
            protocol, port = pick((("tcp", TCP), ("tcp", HTTP), ("udp", UDP)))
            via = "providers" if site == "hq" else pick(("providers", "headquarters"))
            sources = pick(([], [], [], [WEB], ["192.0.2.99"]))
            return {
                "via": via,
                "protocol": protocol,
                "port": port,
                "target": address(state, host),
                "sources": sources,
                "only_on": pick(("", "", "wan1")) * (via == "providers"),
            }
        case "internet" if site == "hq":
            return pick(("local", "unmanaged"))
        case "uplinks" if site == "hq":
            return pick(([], [1], [1, 2], [1, 2]))
        case "internet":
            return pick(("local", "local", "headquarters", "headquarters", "off", "unmanaged"))
        case "classes":
            return {} if old else {pick(("voice", "bulk")): pick(("local", "headquarters", "off"))}
        case "uplinks":
            return sorted(set(old) ^ {pick((1, 2, 3))})
        case "cut":
            return None if old else pick((1, 2, 3))
        case "attachment":
            return {
                "covers_all_networks": pick((True, True, False)),
                "on_failure": pick(("closed", "closed", "open")),
            }
        case "exit":
            return pick((1, 3, FOR_NETWORK, FOR_HOST))
        case "block":
            return host[2]
        case "nat" | "skips":
            return None if old else True
        case "chain" | "guests":
            firewall = pick((f"deny tcp {TCP}", f"reject tcp {TCP}", f"deny udp {UDP}", "outbound"))
            third_party = pick(([], ["suricata"], ["appliance"])) if name == "chain" else []
            words = dice.sample([firewall, "monitor", "url_filter", *third_party], pick((1, 2, 3)))
            if name == "guests" or not state[f"{site}.b"]:
                return words
            unlimited = ("monitor", "outbound", "appliance")
            words = [word if word in unlimited else word + pick(("", FOR_B)) for word in words]
            return [pick((word, EXCEPTING)) if word == "url_filter" else word for word in words]
        case "slice":
            return {"protocol": pick(("tcp", "udp")), "functions": pick(([], ["monitor"]))}
        case "reservation":
            return {"protocol": pick(("tcp", "udp", "icmp"))}


WEIGHTS = {
    "b": 4,
    "rules": 4,
    "internet": 4,
    "proxy": 3,
    "chain": 3,
    "uplinks": 3,
    "a": 2,
    "qos": 2,
    "connects": 5,
    "cut": 2,
}
WEIGHTS |= {"standby": 3, "guests": 3, "forward1": 2, "usage": 0.5, "disjoint": 0.5, "fallback": 0.5}
WEIGHTS |= {
    "spread": 2,
    "proxy6": 2,
    "rates": 0.5,
    "skips": 6,
    "deleted": 1.5,
    "exit": 3,
    "many": 2,
    "r": 4,
    "peer": 4,
}


def draw_step(dice, state, undo):
    while True:
        luck = dice.random()
        if luck < 0.12:
            return {
                "fault": dice.choice(("restart", "kill", "flush", "flap")),
                "at": dice.choice(list(SITES)),
            }
        spares = [
            {"fault": kind, "at": site}
            for kind in SPARES
            for site in BRANCHES
            if has_spare(state, site, kind)
        ]
        if 0.9 < luck < 0.96 and spares:
            return dice.choice(spares)
        if luck > 0.96 and state[f"{(site := dice.choice(list(SITES)))}.attachment"]:
            return {"refuse": dice.choice(list(REFUSED)), "at": site}
        if luck < 0.19 and undo:
            key = dice.choice(sorted(undo))
            step, values = {"revert": key}, {key: undo[key][0]}
        else:
            (key,) = dice.choices(list(FIRST), [WEIGHTS.get(each[3:], 1) for each in FIRST])
            site, name = key.split(".")
            values = {key: draw_value(dice, state, site, name)}
            if name in CHAINS and not state[f"{site}.attachment"]:
                values[f"{site}.attachment"] = draw_value(dice, state, site, "attachment")
            step = {"set": values, "by": dice.choice(("rest", "rest", "file"))}
        if state | values != state and is_valid(state | values):
            return step


def draw_jump(dice, count):
    """Return many changes as one file, so that a short walk meets many combinations."""
    state = dict(FIRST)
    for _ in range(count):
        state |= draw_step(dice, state, {}).get("set", {})
    # A new forward to a former address would be refused, and so would one at an unmanaged branch.
    hosts = {address(state, host) for host in HOSTS if host[:2] == "hq" or is_managed(state, host[:2])}
    state |= {
        key: None for key, each in state.items() if "forward" in key and each and each["target"] not in hosts
    }
    return {"set": {key: value for key, value in state.items() if value != FIRST[key]}, "by": "file"}


def random_steps(seed, count, walk, lap=25):
    """Yield laps that begin with a jump, and end at home."""
    dice = random.Random(seed)
    for number in range(count):
        yield draw_step(dice, walk.state, walk.undo) if number % lap else draw_jump(dice, 25)
        if (number + 1) % lap == 0 or number + 1 == count:
            yield {"home": True}


def reduced(steps, fails):
    """Return a part of a failing list that passes without any one of its steps or settings."""
    while True:
        shorter = next((each for each in _shorter(steps) if fails(each)), None)
        if shorter is None:
            return steps
        steps = shorter


def _shorter(steps):
    yield from _parts(steps)
    for at, step in enumerate(steps):
        for settings in _parts(list(step.get("set", {}).items())):
            yield [*steps[:at], step | {"set": dict(settings)}, *steps[at + 1 :]]


def _parts(items):
    """Yield a list without each of its halves, then without each quarter, and so on."""
    size = len(items) // 2
    while size:
        yield from (items[:at] + items[at + size :] for at in range(0, len(items), size))
        size //= 2

"""The walk's settings, and the addresses that follow from them. A state maps ``SITE.NAME`` to a value."""

SITES, BRANCHES = {"hq": 20, "b1": 11, "b2": 12}, ("b1", "b2")  # a site's networks are in 10.NUMBER.0.0/16
HOSTS = [site + network for site in SITES for network in "ab"]
WEB, WEB_6, HQ = "192.0.2.6", "2001:db8:ffff::6", "203.0.113.2"
HQ_LINES = {1: HQ, 2: "203.0.113.10"}
LISTED = "10.20.0.0/22"  # the remote prefix; 10.20.4.0/24 is routed only as a trusted network
AGGREGATE = "10.0.0.0/8"  # a remote prefix that also covers the branches
SSH, HTTP, TCP, UDP, TRANSLATED = 22, 80, 8562, 8563, 8564
ZONES = ("trusted", "internet_only", "isolated")
# For all traffic, for the network b by its name, and for the network a's connections to the port TRANSLATED.
CHAINS = ("chain", "guests", "nat")
# After a function of the chain for all traffic: its own parameters limit it to the network b.
FOR_B = " for b"
# A web filter with an exception for the network b.
EXCEPTING = "url_filter except in b"

# The backup headquarters, and the standby of b2.
BACKUP, BACKUP_ADDRESS, STANDBY = "h2", "203.0.113.6", "b2-gw2"

# A person's device at b1. It is the host of the network r, but only ever a client.
LAPTOP, REMOTE_NETWORK = "b1r", {"subnet": 9, "zone": "isolated", "ipv6": False}
PEOPLE = ("person:admin", "group:staff")

# The host behind the IPsec peer of b1, and how rules name it.
PEER, PEER_HOST, PEER_NAME = "partner-host", "172.30.0.10", "peer:acme"

# At b1: two further addresses on wan1, and a network behind the host b1a.
FOR_NETWORK, FOR_HOST, LAB, LAB_HOST = "198.18.0.1", "198.18.0.2", "10.11.50.0/24", "10.11.50.10"
# What the providers of b1 delegate, by line. A network whose "ipv6" is DELEGATED has its port HTTP open.
DELEGATED, DELEGATIONS = "delegated", {1: "2001:db8:11::/56", 3: "2001:db8:113::/56"}
# What ends a rule whose schedule applies all the time, or not during the walk.
NOW, LATER = "during now", "during later"

BONDING = ("rates", "spread", "proxy6", "balance")
# A branch that is "deleted" has no site pair, and so is an office by itself.
FIRST = {"hq.connects": False, "hq.direct": True, "b1.r": None, "b1.peer": False, "b2.standby": False}
FIRST |= {"hq.uplinks": [], "hq.internet": "unmanaged", "hq.cut": None, "b1.exit": None, "b1.route": False}
for _site in SITES:
    _own = {
        "a": {"subnet": 1, "zone": "trusted", "ipv6": True},
        "b": None,
        "rules": [],
        "usage": True,
        "many": False,
    }
    _own |= dict.fromkeys(("forward1", "forward2", "attachment", "block", "skips", *CHAINS))
    if _site in BRANCHES:
        _own |= {
            "internet": "local",
            "classes": {},
            "uplinks": [1, 2],
            "cut": None,
            "slice": None,
            "reservation": None,
        }
        _own |= dict.fromkeys(("proxy", "qos", "copies", "disjoint", "fallback", "backup", "ping"), False)
        _own |= dict.fromkeys((*BONDING, "aggregate", "deleted"), False)
    FIRST |= {f"{_site}.{name}": value for name, value in _own.items()}


def network(state, host):
    return state.get(f"{host[:2]}.{host[2:]}")


def address(state, host, version=4, last=10):
    """Return a host's address, or with last=1 its gateway's; None if it has none."""
    if host == "web":
        return WEB if version == 4 else WEB_6
    if host == PEER:
        return PEER_HOST
    if not (own := network(state, host)) or (version == 6 and not own["ipv6"]):
        return None
    if version == 6 and is_delegated(state, host) and state["b1.internet"] != "local":
        return None
    six = "fd00:{}:{}::{}" if own["ipv6"] is True else "2001:db8:{}:{}::{}"
    return ("10.{}.{}.{}" if version == 4 else six).format(SITES[host[:2]], own["subnet"], last)


def is_delegated(state, host):
    return (network(state, host) or {}).get("ipv6") == DELEGATED


def asks_for_prefixes(state):
    return state["b1.internet"] == "local" and any(is_delegated(state, host) for host in HOSTS)


def outside_addresses(state, host):
    """Return line -> the IPv6 address that a host with a delegated prefix has through it."""
    own = address(state, host, 6).removeprefix(DELEGATIONS[1][:-5])
    return {n: DELEGATIONS[n][:-5] + own for n in working(state, "b1") if n in DELEGATIONS}


def laptop_endpoint(state):
    """Return where the laptop connects; None if it cannot."""
    lines = [n for n in working(state, "b1") if n != 2]
    return public("b1", lines[0]) if state["b1.r"] and lines else None


def public(site, uplink):
    return HQ_LINES[uplink] if site == "hq" else f"198.51.100.{64 * int(site[1]) + 4 * uplink + 2}"


def uplink_ends(site, uplink):
    """Return the addresses of the gateway and of its router."""
    own = f"192.168.{site[1]}.2" if uplink == 2 and site != "hq" else public(site, uplink)
    head, last = own.rsplit(".", 1)
    return own, f"{head}.{int(last) - 1}"


def ports(site):
    return tuple(HQ_LINES) if site == "hq" else (1, 2, 3)


def plugged(state, site):
    """Return the lines in use. A headquarters has one even if it declares no uplink."""
    return state[f"{site}.uplinks"] or [1] * (site == "hq")


def working(state, site):
    return [n for n in plugged(state, site) if n != state[f"{site}.cut"]]


def exit_line(state):
    """Return the line that the network a of b1 prefers: "exit" is its number, or an address on wan1."""
    return 1 if state["b1.exit"] in (FOR_NETWORK, FOR_HOST) else state["b1.exit"]


def is_managed(state, site):
    return state[f"{site}.internet"] != "unmanaged"


def forward_port(site, slot):
    return 9000 + 10 * SITES[site] + slot


def mac_of(host):
    return f"02:00:00:00:{SITES[host[:2]]}:0{host[2]}"


def is_valid(state):
    """Whether the manual supports this combination, and each site has a link."""
    for site in SITES:
        has_functions = any(state[f"{site}.{name}"] for name in CHAINS) or (
            state.get(f"{site}.slice") or {}
        ).get("functions")
        if not working(state, site) or (has_functions and not state[f"{site}.attachment"]):
            return False
        names_b = state[f"{site}.guests"] or any(
            FOR_B in word or word == EXCEPTING for word in state[f"{site}.chain"] or ()
        )
        if (names_b and not state[f"{site}.b"]) or (
            state[f"{site}.nat"] and state[f"{site}.a"]["subnet"] != 1
        ):
            return False
        if state[f"{site}.skips"] and not (state[f"{site}.chain"] and state[f"{site}.guests"]):
            return False
        if state[f"{site}.nat"] and any(rule.startswith("deny 10.") for rule in state[f"{site}.rules"]):
            return False
    if state["b1.exit"] and not (is_managed(state, "b1") and exit_line(state) in state["b1.uplinks"]):
        return False
    if any(
        (state[f"{site}.forward{slot}"] or {}).get("only_on") and 1 not in state[f"{site}.uplinks"]
        for site in SITES
        for slot in (1, 2)
    ):
        return False
    if asks_for_prefixes(state) and 1 not in state["b1.uplinks"]:  # the hosts' addresses are static
        return False
    if is_managed(state, "hq") and not state["hq.uplinks"]:
        return False
    if state["hq.cut"] and not (is_managed(state, "hq") and state["hq.cut"] in state["hq.uplinks"]):
        return False
    return all(_is_valid_branch(state, site) for site in BRANCHES)


def _is_valid_branch(state, site):
    if state[f"{site}.deleted"]:
        ways = [state[f"{site}.internet"], *state[f"{site}.classes"].values()]
        ways += [(state[f"{site}.forward{slot}"] or {}).get("via") for slot in (1, 2)]
        needs_pair = "headquarters" in ways or state[f"{site}.slice"] or state[f"{site}.reservation"]
        if needs_pair or any("site:hq" in rule for rule in state[f"{site}.rules"]):
            return False
    return state[f"{site}.cut"] in (None, *state[f"{site}.uplinks"])

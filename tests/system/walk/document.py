"""A state as a configuration file."""

from datetime import UTC, datetime, timedelta

from tests.bed.ipsec import KEY
from tests.bed.partner import ADDRESS, NETWORK
from tests.system.walk.state import (
    AGGREGATE,
    BACKUP,
    EXCEPTING,
    FOR_B,
    FOR_HOST,
    FOR_NETWORK,
    HTTP,
    LAB,
    LAPTOP,
    LATER,
    LISTED,
    NOW,
    SITES,
    STANDBY,
    TCP,
    TRANSLATED,
    UDP,
    WEB,
    WEB_6,
    address,
    forward_port,
    is_delegated,
    mac_of,
    plugged,
)

KEYS = {  # the sections in the order in which they can be created, and the key of their objects
    "block_lists": ("name",), "rule_groups": ("name",),
    "devices": ("name",), "wan.uplinks": ("gateway", "interface"), "links": ("name",),
    "wan.networks": ("gateway", "name"), "wan.site_pairs": ("name",), "wan.wan_settings": ("gateway",),
    "wan.remote_access": ("gateway",), "wan.people_groups": ("name",), "wan.ipsec_peers": ("gateway", "name"),
    "wan.static_routes": ("gateway", "prefix"), "wan.public_addresses": ("gateway", "address"),
    "wan.gateway_routing": ("gateway",), "wan.zone_policies": ("name",), "wan.lan_settings": ("gateway",),
    "wan.port_forwards": ("gateway", "name"), "chains.attachment_points": ("device",), "chains.appliances": ("name",),
    "chains.chains": ("name",), "slices.slices": ("name",), "wan.dhcp_reservations": ("gateway", "mac"),
    "wan.standby_gateways": ("gateway",),
}  # fmt: skip
EXITS = {1: ["a=wan1"], 3: ["a=wan3"], FOR_NETWORK: [f"a={FOR_NETWORK}"]}
# With this many, open connections skip the rules.
UNUSED_RULES = [f"deny 172.16.0.{at}/32 to any" for at in range(20)]
IN_THREE_DAYS = f"{datetime.now(UTC) + timedelta(days=3):%a}".lower()
SERVED = "10.11.0.0/16"  # what the IPsec peer routes to b1
# A branch has these objects without naming them.
IMPLIED = ("wan.uplinks", "wan.wan_settings")
# What the manual says that an omitted field is. A pair that returns finds those of its gateway as they were.
GATEWAY_DEFAULTS = {
    "internet_access": "local",
    "internet_fallback": False,
    "internet_answers_ping": False,
    "internet_classes": [],
    "measures_rates": True,
    "internet_balances": True,
}
DEFAULTS = {
    "wan.networks": {"zone": "trusted", "address6": "", "ipv6_subnet": None},
    "wan.dhcp_reservations": {"ipv6_suffix": "", "ipv6_open_ports": ""},
    "wan.site_pairs": {
        "headquarters_rank": 0,
        "has_tcp_proxy": False,
        "has_disjoint_paths": False,
        "spreads_flows": True,
        "proxies_ipv6": True,
    },
    "wan.gateway_routing": {"connects_branches": False, "direct_tunnels": "uninspected"},
    "wan.lan_settings": {"blocked_hosts": []},
    "wan.port_forwards": {"via": "providers", "protocol": "tcp", "sources": [], "only_on": ""},
    "chains.attachment_points": {"covers_all_networks": True, "on_failure": "closed"},
    "chains.chains": {"skips": []},
}


def keyed(file):
    """Return the objects of a file by their section and key."""
    return {(section, *map(row.get, KEYS[section])): row for section, rows in file.items() for row in rows}


def without_defaults(section, row, is_first=False):
    """Return a new object as it is entered. A stored one would keep the fields that are omitted."""
    defaults = DEFAULTS.get(section, {})
    if section == "wan.site_pairs" and is_first:
        defaults = defaults | GATEWAY_DEFAULTS
    return {name: value for name, value in row.items() if name not in defaults or value != defaults[name]}


def file_between(before, after):
    """Return the file that leads from one state, or from none, to another."""
    stored = keyed(document(before)) if before else {}
    found = {section: [] for section in KEYS}
    for key, row in keyed(document(after)).items():
        found[key[0]].append(row if key in stored else without_defaults(key[0], row, not before))
    return with_secrets(found)


def with_secrets(sections):
    """Return the objects of ``document`` as a file, which may only refer to a secret."""
    peers = [row | {"key": {"env": "KEY"}} for row in sections["wan.ipsec_peers"]]
    return sections | {"wan.ipsec_peers": peers, "secrets": {"KEY": KEY}}


def function(site, word):
    if word.endswith(FOR_B):
        nf = function(site, word.removesuffix(FOR_B))
        if nf["type"] == "firewall":
            nf["params"]["rules"][0]["src"] = "network:b"
        else:
            nf["params"]["networks"] = ["b"]
        return nf
    if word == "monitor":
        return {"name": word, "type": word, "params": {}}
    if word in ("url_filter", EXCEPTING):
        params = {"lists": ["names"]} if site == "b2" else {"blocked": ["blocked.test"]}
        allowed = {"allowed": ["blocked.test in b"]} if word == EXCEPTING else {}
        return {"name": "url-filter", "type": "url_filter", "params": params | allowed}
    if word == "appliance":
        return {"name": "wall", "type": f"wall_{site}", "params": {"spreads_connections": site == "b2"}}
    if word == "suricata":
        rule = 'drop tcp any any -> any any (msg:"blocked"; content:"blocked.test"; priority:3; sid:1;)'
        return {"name": word, "type": "suricata_ips", "params": {"rules": rule}}
    if word == "outbound":
        own = f"10.{SITES[site]}.0.0/16", f"fd00:{SITES[site]}::/32", f"2001:db8:{SITES[site]}::/48"
        params = {"default": "deny", "rules": [{"action": "allow", "src": each} for each in own]}
    else:
        action, protocol, port = word.split()
        params = {"default": "allow", "rules": [{"action": action, "proto": protocol, "dst_port": int(port)}]}
    return {"name": "firewall", "type": "firewall", "params": params}


def document(state):
    """Return a state as a configuration file."""
    found = {section: [] for section in KEYS}

    def add(section, **fields):
        found[section].append(fields)

    add("block_lists", name="names", entries="blocked.test")
    add("block_lists", name="web", kind="addresses", entries=f"{WEB}\n{WEB_6}")
    add("rule_groups", name="web", kind="addresses", entries=[WEB, WEB_6])
    add("rule_groups", name="own", kind="ports", entries=[f"tcp:{TCP}", f"udp:{UDP}"])
    if state["b1.route"]:
        add("wan.static_routes", gateway="b1", prefix=LAB, via=address(state, "b1a"), is_offered=True)
    if state["b1.exit"] in (FOR_NETWORK, FOR_HOST):
        host = (
            {"host": address(state, "b1a"), "open_ports": f"tcp:{TCP}"}
            if state["b1.exit"] == FOR_HOST
            else {}
        )
        add("wan.public_addresses", gateway="b1", address=state["b1.exit"], uplink="wan1", **host)
    direct = "uninspected" if state["hq.direct"] else "off"
    add("wan.gateway_routing", gateway="hq", connects_branches=state["hq.connects"], direct_tunnels=direct)
    add("wan.people_groups", name="staff", members=["admin"])
    if state["b1.peer"]:
        networks = {"prefixes": [NETWORK], "local_prefixes": [SERVED]}
        add("wan.ipsec_peers", gateway="b1", name="acme", address=ADDRESS, key=KEY, **networks)
    if state["b1.r"]:
        own = {"address": f"{address(state, LAPTOP, last=1)}/24", "zone": "isolated", "has_dhcp": False}
        add("wan.networks", gateway="b1", name="r", interface="nfvremote", **own)
        add("wan.remote_access", gateway="b1", endpoint="laptop.test", is_full_tunnel=True)
    for name, site in ((BACKUP, BACKUP), (STANDBY, "b2")):
        add("devices", name=name, site=site, kind="gateway", roles=["wan.gateway"])
    add("wan.networks", gateway=BACKUP, name="a", interface="lana", address="10.21.1.1/24")
    if state["b2.standby"]:
        add("wan.standby_gateways", gateway="b2", device=STANDBY, addresses=["vrrp=172.31.0.3/24"])
    for site in SITES:
        own = {key[3:]: value for key, value in state.items() if key[:2] == site}
        roles = ["chains.classifier", "chains.server"] * bool(own["attachment"]) + ["wan.gateway"]
        add("devices", name=site, site=site, kind="gateway", roles=roles)
        for name in filter(own.get, "ab"):
            delegated = is_delegated(state, site + name)
            four, six = (address(state, site + name, version, last=1) for version in (4, 6))
            add(
                "wan.networks",
                gateway=site,
                name=name,
                interface=f"lan{name}",
                address=f"{four}/24",
                address6=f"{six}/64" if six and not delegated else "",
                ipv6_subnet=own[name]["subnet"] if delegated else None,
                zone=own[name]["zone"],
            )
            add(
                "wan.dhcp_reservations",
                gateway=site,
                mac=mac_of(site + name),
                address=address(state, site + name),
                ipv6_suffix="::10" * delegated,
                ipv6_open_ports=f"tcp:{HTTP}" * delegated,
            )
        add(
            "wan.zone_policies",
            name=site,
            rules=[*UNUSED_RULES * own["many"], *map(_with_times, own["rules"])],
        )
        add(
            "wan.lan_settings",
            gateway=site,
            zone_policy=site,
            counts_usage=own["usage"],
            blocked_hosts=[mac_of(site + own["block"])] if own["block"] else [],
            exits=EXITS.get(own.get("exit"), []),
        )
        for slot in (1, 2):
            if each := own[f"forward{slot}"]:
                add(
                    "wan.port_forwards",
                    gateway=site,
                    name=f"forward{slot}",
                    ports=str(forward_port(site, slot)),
                    via=each["via"],
                    only_on=each.get("only_on", ""),
                    protocol=each["protocol"],
                    target=each["target"],
                    target_port=each["port"],
                    sources=[f"{source}/32" for source in each["sources"]],
                )
        if own["attachment"]:
            _add_chains(add, site, own)
        if site != "hq" and not own["deleted"]:
            _add_branch(add, site, own, plugged(state, "hq"))
        elif own["uplinks"]:
            for n in own["uplinks"]:
                add("wan.uplinks", gateway=site, interface=f"wan{n}", capacity_bps=_capacity_bps(site, n))
            settings = {"internet_access": own["internet"]} if site == "hq" else _gateway_settings(own)
            add("wan.wan_settings", gateway=site, **settings)
    return found


def _with_times(rule):
    return rule.replace(NOW, "during daily 00:00-24:00").replace(LATER, f"during {IN_THREE_DAYS} 00:00-24:00")


def _capacity_bps(site, n):
    return (20 if site == "hq" else 6) * 10**7 // n


def _gateway_settings(own):
    return {
        "internet_access": own["internet"],
        "internet_fallback": own["fallback"],
        "internet_answers_ping": own["ping"],
        "internet_classes": [f"{name}={mode}" for name, mode in own["classes"].items()],
        "traffic_classes": ["voice", "bulk"] * own["qos"],
        "class_matches": [f"voice=udp:{UDP}", f"bulk=tcp:{TCP}"],
        "measures_rates": own["rates"],
        "internet_balances": own["balance"],
    }


def _add_chains(add, site, own):
    add("chains.attachment_points", device=site, mode="routed", lan_interface="lana", **own["attachment"])
    add(
        "chains.appliances",
        name=site,
        nf_type=f"wall_{site}",
        device=site,
        lan_interface="wall0",
        wan_interface="wall1",
    )
    common = {"attachment": site, "rate_pps": 100, "replan": "off", "deployed": True}
    for name, match in (("chain", {}), ("guests", {"networks": ["b"]})):
        if own[name]:
            nfs = [function(site, word) for word in own[name]]
            skips = [f"{site}-chain"] if name == "guests" and own["skips"] else []
            add("chains.chains", name=f"{site}-{name}", match=match, nfs=nfs, skips=skips, **common)
    if own["nat"]:
        params = {"inside": f"10.{SITES[site]}.1.0/25", "public": f"10.{SITES[site]}.1.200"}
        match = {"networks": ["a"], "proto": "tcp", "dst_port": [TRANSLATED]}
        add(
            "chains.chains",
            name=f"{site}-nat",
            match=match,
            nfs=[{"name": "nat", "type": "nat", "params": params}],
            **common,
        )


def _add_pair(add, site, own, hub, lines):
    name, is_backup = site if hub == "hq" else f"{site}-{hub}", hub == BACKUP
    links = {
        (n, line): f"{name}-{'spare' if line == 2 else 'wan'}{n}" for n in own["uplinks"] for line in lines
    }
    for (n, line), link in links.items():
        add(
            "links",
            name=link,
            kind="wan",
            a=f"{site}:wan{n}",
            b=f"{hub}:wan{line}",
            capacity_bps=_capacity_bps(site, n),
            tunnel_port=40000 + 200 * (line - 1) + 100 * is_backup + 10 * int(site[1]) + n,
        )
    add(
        "wan.site_pairs",
        name=name,
        headquarters_rank=own["backup"] + is_backup,
        gateway_a=site,
        gateway_b=hub,
        links=list(links.values()),
        virtual_subnets=[],
        remote_prefixes=["10.21.1.0/24" if is_backup else AGGREGATE if own["aggregate"] else LISTED],
        probe_interval_ms=400,
        probe_multiplier=5,
        hold_max_s=2,
        has_tcp_proxy=own["proxy"],
        call_copies="always" if own["copies"] else "never",
        has_disjoint_paths=own["disjoint"],
        spreads_flows=own["spread"],
        proxies_ipv6=own["proxy6"],
        **_gateway_settings(own),
    )


def _add_branch(add, site, own, lines):
    for hub in ("hq", BACKUP) if own["backup"] else ("hq",):
        _add_pair(add, site, own, hub, lines if hub == "hq" else [1])
    if each := own["slice"]:
        add(
            "slices.slices",
            name=site,
            source=site,
            destination="hq",
            guaranteed_bps=2 * 10**6,
            matches=[{"protocol": each["protocol"], "destination_prefix": LISTED}],
            functions=[{"type": word} for word in each["functions"]],
        )

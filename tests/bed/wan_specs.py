"""Desired states for the gateways of ``offline_wan.py``. Side ``a`` is the branch, and ``b`` the headquarters."""

from typing import Any

from tests.unit.wan.agent.specs import CLASSES, GATEWAY, PROXY, changed

ROLE = "wan.gateway"
PORTS = {"fiber": 40_001, "lte": 40_002}
HEADQUARTERS, HUB = "203.0.113.10", "10.2.0.1"  # its public address, and the one on its LAN
SERVER, UNREACHABLE = "192.0.2.6", "192.0.2.99"
GUEST_SUBNET = {"index": 3, "prefix": "10.1.3.0/24"}
STAFF = {"name": "staff", "interface": "lan0", "address": "10.1.1.1/24", "address6": "fd00:1::1/64"}


def spec_of(side: str, peer_key: str) -> dict[str, Any]:
    """Return the spec of one gateway, as the portal sends it once the peer's key is known, or before."""
    own, other = (0, 1) if side == "a" else (1, 0)
    links = [
        {
            "name": name,
            "interface": f"wg{port}{side}",
            "local": f"169.254.0.{2 * at + own}",
            "peer": f"169.254.0.{2 * at + other}",
            "rate_bps": 10_000_000,
            "tunnel": {
                "underlay": f"eth{at}" if side == "a" else "eth0",
                "port": port,
                "endpoint": HEADQUARTERS if side == "a" else "",
                "peer_key": peer_key,
            },
        }
        for at, (name, port) in enumerate(PORTS.items(), 1)
    ]
    home = {"1": "fiber", "2": "lte"}
    probe = {**GATEWAY["probe"], "interval_ms": 50, "multiplier": 10}
    both = {"side": side, "links": links, "home": home, "map": home, "probe": probe}
    return {**changed(GATEWAY, ("remote_prefixes",), ["10.2.0.0/24"] if side == "a" else []), **both}


def site_specs(
    keys, mode, *, has_proxy=False, remote=(), qos_mbps=0, lan=None, hub_lan=None, edit=dict, **policy
):
    """Return side -> spec.

    Args:
        keys: side -> public key.
        mode: the branch's Internet access; ``None`` is unmanaged. ``policy`` has its other settings.
        remote: more prefixes behind the headquarters.
        qos_mbps: enables QoS for links of that rate.
        edit: gets each gateway's spec last, and returns the one to use.
    """
    branch, headquarters = spec_of("a", keys["b"]), spec_of("b", keys["a"])
    branch |= {"lan": lan, "remote_prefixes": [*branch["remote_prefixes"], *remote]}
    headquarters["lan"] = hub_lan
    if mode:
        usual = {"targets": [UNREACHABLE, SERVER], "adds_default_route": mode == "headquarters"}
        branch["internet"] = {"mode": mode, **usual, **policy}
        headquarters["internet"] = {"mode": "headquarters"}
    if has_proxy:
        hosts = [*PROXY["hosts"], GUEST_SUBNET["prefix"]] if lan else PROXY["hosts"]
        branch["proxy"] = PROXY | {"hosts": hosts}
        headquarters["proxy"] = {
            "hosts": PROXY["peer_hosts"],
            "peer_hosts": hosts,
            "addresses": [HUB],
            "bypass_prefixes": ["0.0.0.0/0"],
        }
    for spec in (branch, headquarters):
        if lan:
            spec["virtual_subnets"] = [*spec["virtual_subnets"], GUEST_SUBNET]
            spec["home"] = spec["map"] = {**spec["home"], "3": "fiber"}
        if qos_mbps:
            spec["classes"] = CLASSES
            spec["links"] = [link | {"rate_bps": qos_mbps * 10**6} for link in spec["links"]]
    return {"a": edit(branch), "b": edit(headquarters)}


def lan(zone="internet_only", dhcp=None, **more):
    """Return the branch's LAN settings, with the guests' network in a zone."""
    guests = {"name": "guests", "interface": "lan1", "address": "10.1.3.1/24", "address6": "fd00:3::1/64"}
    return {"networks": [STAFF, {**guests, "zone": zone, **({"dhcp": dhcp} if dhcp else {})}], **more}


def with_most_features(spec):
    """An ``edit`` that adds classes with copies and disjoint paths, and lets links return at once."""
    voice, other, backup = CLASSES
    return spec | {
        "classes": [voice | {"copies": "always"}, other, backup | {"avoids": ["lte"]}],
        "disjoint_paths": True,
        "hold_down": {"clean_count": 2, "base_s": 0, "max_s": 0},
    }

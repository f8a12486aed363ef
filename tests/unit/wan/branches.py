"""A headquarters with any number of branches: two providers, two virtual subnets and a host at each."""

from collections import defaultdict
from collections.abc import Sequence
from typing import Any

from apps.wan.pairs.portal.models import MapEpoch, SitePair, VirtualSubnet, WanLink
from apps.wan.pairs.portal.services import pair_change, pairs_save
from nfvportal.portal.accounts.sealing import seal
from nfvportal.portal.inventory.bulk import grown_tables_analyze
from nfvportal.portal.inventory.desired_states import roles_mark
from nfvportal.portal.inventory.models import Device, Interface, Link, Site

PROVIDERS = ("fiber", "dsl")
HUB_COUNT = 2


def branch_table(numbers: Sequence[int]) -> str:
    """Return a branch table: two subnets and two tunnels each, to the gateways ``hq0-gw`` and ``hq1-gw`` in turn."""
    links = "interface=wan0;capacity_bps=50M;over=eth1 interface=wan0;capacity_bps=20M;over=wwan0"
    lines = ["name,headquarters,networks,remote_networks,links"]
    for number in numbers:
        lan = f"10.{100 + number // 256}.{number % 256}"
        lines.append(f"b{number},hq{number % HUB_COUNT}-gw,{lan}.0/25 {lan}.128/25,10.20.0.0/24,{links}")
    return "\n".join(lines)


def lan_document(numbers: Sequence[int]) -> dict[str, Any]:
    """Return a configuration of such branches, each with five networks and a policy of 20 rules of its own."""
    document = defaultdict[str, list[dict[str, Any]]](list)
    for number in numbers:
        name, gateway, hub = f"b{number}", f"b{number}-gw", f"hq{number % HUB_COUNT}-gw"
        links = {f"{name}-{port}": port for port in ("eth1", "wwan0")}
        document["sites"].append({"name": name})
        document["devices"].append(
            {"name": gateway, "site": name, "kind": "gateway", "roles": ["wan.gateway"]}
        )
        for link, port in links.items():
            ends = {"a": f"{gateway}:{port}", "b": f"{hub}:wan0"}
            document["interfaces"].append({"device": gateway, "name": port})
            document["links"].append(
                {"name": link, "kind": "wan", **ends, "capacity_bps": "50M", "tunnel_port": "auto"}
            )
        for at in range(5):
            address = f"10.{100 + number // 256}.{number % 256}.{32 * at + 1}/27"
            network = {"name": f"net{at}", "interface": "lan0", "vlan": 10 + at, "address": address}
            document["wan.networks"].append({"gateway": gateway, **network})
        pair = {"name": name, "gateway_a": gateway, "gateway_b": hub, "links": list(links)}
        document["wan.site_pairs"].append(pair | {"remote_prefixes": ["10.20.0.0/24"], "virtual_subnets": []})
        rules = [
            f"allow network:net{at % 5} to network:net{(at + 1) % 5} tcp:{1000 + number + at}"
            for at in range(20)
        ]
        document["wan.zone_policies"].append({"name": name, "rules": rules})
        document["wan.lan_settings"].append({"gateway": gateway, "zone_policy": name})
    return {"version": 1, **document}


def pair_fields_save(*, entity, fields, actor):
    """Save validated values of the REST shape."""
    return pairs_save(changes=[pair_change(entity, fields)], actor=actor)[0]


def device_make(site: str, name: str, role: str, **interfaces: Sequence[str]) -> Device:
    """Return a new device of a site with one role; interfaces by name with their addresses."""
    place, _ = Site.objects.get_or_create(name=site)
    device = Device.objects.create(name=name, site=place, kind="host", roles=[role])
    for interface, addresses in interfaces.items():
        Interface.objects.create(device=device, name=interface, addresses=list(addresses))
    return device


def headquarters_make() -> Device:
    """Return the headquarters' gateway; it has one interface to each provider."""
    device_make("hq", "hq-host", "wan.host", eth0=["10.200.0.10/24"])
    wan = {f"wan{at}": [f"172.{31 - at}.0.1/16"] for at in range(len(PROVIDERS))}
    return device_make("hq", "hq-gw", "wan.gateway", lan0=["10.200.0.1/24"], **wan)


def branches_enter(numbers: Sequence[int], gateway: Device) -> None:
    """Enter the devices and links of branches, not yet their site pairs. A constant number of statements."""
    sites = Site.objects.bulk_create([Site(name=f"b{number}") for number in numbers])
    near = Device.objects.bulk_create(
        [Device(name=f"{site.name}-gw", site=site, kind="gateway", roles=["wan.gateway"]) for site in sites]
    )
    hosts = Device.objects.bulk_create(
        [Device(name=f"{site.name}-host", site=site, kind="host", roles=["wan.host"]) for site in sites]
    )
    interfaces, links = [], []
    far = [gateway.interfaces.get(name=f"wan{at}") for at in range(len(PROVIDERS))]
    for number, device, host in zip(numbers, near, hosts, strict=True):
        lan = f"10.100.{number}"
        interfaces.append(Interface(device=host, name="eth0", addresses=[f"{lan}.10/25"]))
        interfaces.append(Interface(device=device, name="lan0", addresses=[f"{lan}.1/25", f"{lan}.129/25"]))
        for at, provider in enumerate(PROVIDERS):
            end = Interface(device=device, name=f"wan{at}", addresses=[f"172.{31 - at}.1.{number}/16"])
            interfaces.append(end)
            rate_bps = 50_000_000 // (at + 1)
            links.append(
                Link(name=f"b{number}-{provider}", kind="wan", a=end, b=far[at], capacity_bps=rate_bps)
            )
    Interface.objects.bulk_create(interfaces)
    Link.objects.bulk_create(links)


def branches_make(numbers: Sequence[int], gateway: Device) -> None:
    """Make branches with their site pairs ``b<number>-hq``, as the service leaves them. Numbers are 1 to 254."""
    branches_enter(numbers, gateway)
    key = seal("11" * 32)
    near = {device.name: device for device in Device.objects.filter(roles=["wan.gateway"])}
    pairs = SitePair.objects.bulk_create(
        SitePair(
            name=f"b{number}-hq",
            gateway_a=near[f"b{number}-gw"],
            gateway_b=gateway,
            remote_prefixes=["10.200.0.0/24"],
            probe_key_sealed=key,
        )
        for number in numbers
    )
    links = {link.name: link for link in Link.objects.filter(b__device=gateway)}
    rows, subnets, epochs = [], [], []
    for number, pair in zip(numbers, pairs, strict=True):
        rows += [WanLink(pair=pair, link=links[f"b{number}-{provider}"]) for provider in PROVIDERS]
        for index in (1, 2):
            prefix = f"10.100.{number}.{128 * (index - 1)}/25"
            subnets.append(VirtualSubnet(pair=pair, index=index, prefix=prefix, is_default=index == 1))
        mapping = {str(index): f"b{number}-{provider}" for index, provider in enumerate(PROVIDERS, 1)}
        epochs.append(MapEpoch(pair=pair, number=1, mapping=mapping, reason="first map", actor="gateways"))
    WanLink.objects.bulk_create(rows)
    VirtualSubnet.objects.bulk_create(subnets)
    MapEpoch.objects.bulk_create(epochs)
    roles_mark("wan.gateway", "wan.host")
    grown_tables_analyze(1)  # as an import does

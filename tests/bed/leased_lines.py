"""Topology: a headquarters and two branches on two providers' Ethernet lines.

    b1-host -- b1-gw == isp-a, 50 Mbit/s a branch == hq-gw -- hq-host
                     == isp-b, 20 Mbit/s a branch ==
    b2-host -- b2-gw == likewise                  ==

Each provider is one bridge, and so is each LAN. Agents reach the portal over the management network. Branch 1 is added
with the form and uses its lines directly. Branch 2 is imported from CSV, and its links are tunnels.
"""

import contextlib
import re
from collections.abc import Iterator
from typing import Final

from tests.bed.faults import unplugged
from tests.bed.network import LANS, SITES, add_machines, connect_management, inside, ip, wire
from tests.bed.processes import run

PROVIDERS: Final = {"isp-a": "50mbit", "isp-b": "20mbit"}
RATES_BPS = {"fiber": 50_000_000, "dsl": 20_000_000}
PAIRS = ("b1", "b2-hq")


def leased_lines(bed, **pair_fields) -> None:
    """Build it, and wait until all links are up. ``hq-host`` runs ``echo`` and ``sink``."""
    operator = bed.operator
    _cable()
    bed.enrol("hq-gw", operator.add_site(name="hq", title="Headquarters"))
    bed.enrol("b1-gw", operator.add_site(**_branch_form(operator, "b1")))
    for table, text in inventory().items():
        operator.import_csv(table, text)
    for pair in PAIRS:  # by default, each cut of a link doubles the wait of the next test
        operator.change_pair(pair, hold_max_s=1, **pair_fields)
    for device in ("b2-gw", "hq-host", "b1-host", "b2-host"):
        bed.start_agent(device)
    bed.serve("hq-host", "echo", "sink")
    operator.wait_up()
    assert len(operator.states()) == 4


def sink_rates_mbps(bed) -> list[int]:
    """Return the rate of each finished transfer to the headquarters."""
    return [int(line) for line in bed.served["hq-host", "sink"].read_text().split()]


def _branch_form(operator, site: str) -> dict[str, str]:
    ends = {row["name"]: row["id"] for row in operator.rows("inventory/interfaces?device=hq-gw")}
    rates = {
        f"rate_{ends[f'wan{wan}']}": str(rate_bps / 1e6) for wan, rate_bps in enumerate(RATES_BPS.values(), 1)
    }
    networks = ", ".join(lan.replace(".1/24", ".0/24") for lan in LANS[site])
    there = {"headquarters": "hq-gw", "remote_networks": "10.20.0.0/24"}
    return {"name": site, "networks": networks, **there, **rates}


def inventory() -> dict[str, str]:
    """Return what an operator types, as CSV: branch 2, whose links are tunnels, and the hosts of all sites."""
    sites, devices, interfaces, links = (
        ["name,title"], ["name,site,kind,roles"], ["device,name,addresses"], ["name,kind,a,b,capacity_bps,tunnel_port"],
    )  # fmt: skip
    for number, site in enumerate(SITES, 1):
        lan = LANS[site]
        devices.append(f"{site}-host,{site},host,wan.host")
        interfaces.append(f"{site}-host,eth0,{lan[0].replace('.1/24', '.10/24')}")
        if site == "b2":
            sites.append("b2,Branch 2")
            devices.append("b2-gw,b2,gateway,wan.gateway")
            interfaces += [f"b2-gw,wan{wan},172.31.{wan}.{number}/24" for wan in (1, 2)]
            interfaces.append(f"b2-gw,lan0,{' '.join(lan)}")
            links += [
                f"b2-{name},wan,b2-gw:wan{wan},hq-gw:wan{wan},{rate_bps},{40_000 + wan}"
                for wan, (name, rate_bps) in enumerate(RATES_BPS.items(), 1)
            ]
    # Like branch 1, it detects a failure in 30 ms, and each flow stays on its subnet's link.
    settings = "probe_interval_ms,measures_rates,spreads_flows,proxies_ipv6,internet_balances"
    pairs = [
        f"name,gateway_a,gateway_b,remote_prefixes,links,virtual_subnets,{settings}",
        f"{pair_line('b2')},10,no,no,no,no",
    ]
    tables = {"sites": sites, "devices": devices, "interfaces": interfaces, "links": links}
    texts = {f"inventory/{name}": "\n".join(lines) for name, lines in tables.items()}
    return texts | {"wan/site-pairs": "\n".join(pairs)}


def pair_line(site: str) -> str:
    """Return the line that joins a branch to the headquarters."""
    subnets = " ".join(
        f"index={index};prefix={address.replace('.1/24', '.0/24')}{';is_default=yes' if index == 1 else ''}"
        for index, address in enumerate(LANS[site], 1)
    )
    return f"{site}-hq,{site}-gw,hq-gw,10.20.0.0/24,{site}-fiber {site}-dsl,{subnets}"


def _cable() -> None:
    devices = [f"{site}-{kind}" for site in SITES for kind in ("gw", "host")]
    add_machines(*devices, *PROVIDERS)
    for provider in PROVIDERS:
        ip(provider, "link add br0 type bridge")
        ip(provider, "link set br0 up")
    for number, site in enumerate(SITES, 1):
        gateway, host = f"{site}-gw", f"{site}-host"
        for wan, provider in enumerate(PROVIDERS, 1):
            wire(gateway, f"wan{wan}", provider, site)
            ip(provider, f"link set {site} master br0")
            ip(gateway, f"address add 172.31.{wan}.{number}/24 dev wan{wan}")
        ip(host, "link add eth0 up address 02:00:00:00:00:10 type bridge")
        wire(gateway, "lan0", host, "gw")
        ip(host, "link set gw master eth0")
        for address in LANS[site]:
            ip(gateway, f"address add {address} dev lan0")
        first = LANS[site][0].removesuffix("1/24")
        ip(host, f"address add {first}10/24 dev eth0")
        ip(host, f"route add default via {first}1")
    for device in devices:
        connect_management(device)
    queues_set("50ms")


def queues_set(latency: str) -> None:
    """Let the branches' access lines hold so much traffic before they drop."""
    for number, (provider, rate) in enumerate(PROVIDERS.items(), 1):
        for site in SITES[1:]:
            for name, port in ((provider, site), (f"{site}-gw", f"wan{number}")):
                words = f"tc qdisc replace dev {port} root tbf rate {rate} burst 8k latency {latency}"
                run(*inside(name, *words.split()))


@contextlib.contextmanager
def cut_off(gateway: str) -> Iterator[None]:
    """Pull the cables of a gateway's LAN and links at once."""
    site, _, kind = gateway.partition("-")
    port = site if kind == "gw" else gateway
    with unplugged("isp-a", port), unplugged("isp-b", port), unplugged(f"{site}-host", kind):
        yield


def add_standby(bed, site: str) -> None:
    """Give a site a second gateway, with the shared addresses that the page proposes."""
    second, number = f"{site}-gw2", SITES.index(site) + 1
    add_machines(second)
    connect_management(second)
    wire(second, "lan0", f"{site}-host", "gw2")
    ip(f"{site}-host", "link set gw2 master eth0")
    for wan, provider in enumerate(PROVIDERS, 1):
        wire(second, f"wan{wan}", provider, second)
        ip(provider, f"link set {second} master br0")
    for at, device in enumerate((f"{site}-gw", second), 2):
        ip(device, f"address add {LANS[site][0].removesuffix('1/24')}{at}/24 dev lan0")
        for wan in (1, 2):
            ip(device, f"address add 172.31.{wan}.{at}{number}/24 dev wan{wan}")
    path = f"/wan/gateways/{site}-gw/"
    (proposed,) = re.findall(r">([^<]+)</textarea>", bed.operator.page(path))
    bed.enrol(second, bed.operator.add_device(f"{path}change/", does="add", addresses=proposed))
    bed.operator.wait_standing_by(site)

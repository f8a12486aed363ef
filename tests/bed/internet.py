"""Topologies: a small company on a simulated Internet. Agents reach the portal only through their providers.

    b1-host -- b1-gw -wan1- isp1 (NAT) --+       +-- hq-gw -- hq-host
                     -wan2- isp2 (NAT) --+- net -+-- portal
    b2-host -- b2-gw -wan1- isp3 (NAT) --+       +-- web

``net`` has no default route, and the portal has none either.
"""

import sys
from contextlib import contextmanager
from pathlib import Path

from tests.bed.agents import with_numba, with_packages
from tests.bed.network import (
    LANS,
    SITES,
    Host,
    add_machines,
    attach,
    connect_management,
    inside,
    ip,
    nft,
    wire,
)
from tests.bed.portal import INTERNET_TARGETS
from tests.bed.processes import run
from tests.support.shop import Shop

WEB, HEADQUARTERS, BEHIND_NAT = "192.0.2.6", "203.0.113.2", "172.31.0.2"
HOSTS = {site: LANS[site][0].replace(".1/24", ".10") for site in SITES}
PUBLIC = {"isp1": "198.51.100.18", "isp2": "198.51.100.34", "isp3": "198.51.100.50"}
# Probing every 10 ms would take most of a core, and see failures on a busy machine.
RELAXED = {"probe_interval_ms": 100, "hold_max_s": 1}
# So that a scenario knows which link and provider a flow takes.
UNBONDED = dict.fromkeys(("measures_rates", "spreads_flows", "proxies_ipv6", "internet_balances"), False)
SHOP = Shop(*map(Host, ("b1-host", "b1-guest", "b1-camera", "hq-host", "web")))
OTHER_BRANCH = Host("b2-host")


def company(bed, environment=()):
    """Both branches are added over REST, and have bonding off. All hosts run ``echo`` and ``mirror``."""
    operator = bed.operator
    _cable()
    bed.enrol("hq-gw", operator.add_site(name="hq", title="Headquarters"), *environment)
    for site, count in (("b1", 2), ("b2", 1)):
        branch = {
            "name": site,
            "headquarters": "hq-gw",
            "networks": [lan.replace(".1/24", ".0/24") for lan in LANS[site][:count]],
            "remote_networks": ["10.20.0.0/24"],
            "links": [
                {"interface": "wan1", "over": f"wan{number}", "capacity_bps": 10**8 // number}
                for number in range(1, count + 1)
            ],
        }
        (added,) = operator.post("wan/branches", [branch])
        operator.change_pair(site, **RELAXED, **UNBONDED)
        bed.enrol(f"{site}-gw", added["command"], *environment, *(with_numba() if site == "b1" else ()))
    for host in ("web", "hq-host", "b1-host", "b2-host"):
        bed.serve(host, "echo", "mirror")
    operator.wait_up()
    assert len(operator.states()) == 3


def shop_company(bed, sites=("b1", "b2")):
    """The branches are added with the form, and ``b1`` is the shop of ``docs/wan/guide.md``.

    Its hosts and LAN ports have no addresses. This kernel may lack VLANs, so each of its networks has a port.
    """
    operator = bed.operator
    _cable()
    add_machines("b1-guest", "b1-camera")
    wire("b1-guest", "eth0", "b1-gw", "lan1")
    wire("b1-camera", "eth0", "b1-gw", "lan2")
    ip("b1-gw", "address flush dev lan0")
    ip("b1-gw", "link set lan2 down")
    for name in ("b1-host", "b1-guest", "b1-camera"):
        ip(name, "address flush dev eth0")
        run(*inside(name, "sysctl", "-qw", "net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.eth0.rp_filter=0"))
    bed.enrol("hq-gw", operator.add_site(name="hq"))
    common = {"headquarters": "hq-gw", "remote_networks": "10.20.0.0/24", "internet_end": "wan1"}
    forms = {
        "b1": {
            "interface": "lan0",
            "address": "10.11.1.1/24",
            "internet_links": "wan1 50, wan2 20",
            "internet_fallback": "on",
        },
        "b2": {"networks": "10.12.1.0/24", "internet_links": "wan1 50"},
    }
    for site in sites:
        command = operator.add_site(name=site, **common, **forms[site])
        operator.change_pair(site, **RELAXED | {"hold_max_s": 3})
        bed.enrol(f"{site}-gw", command, *(with_packages(Path(sys.executable)) if site == "b2" else ()))
    operator.wait_up()


def second_provider_route():
    """Make branch 1's second provider known only to a table that the source address selects."""
    ip("b1-gw", "route replace default via 192.168.2.1 table 102")
    run(*inside("b1-gw", "sh", "-c", "ip rule add from 192.168.2.2 lookup 102 priority 20000"), may_fail=True)


def renumber(name, interface, address, router):
    ip(name, f"-4 address flush dev {interface}")
    ip(name, f"address add {address} dev {interface}")
    ip(name, f"route replace default via {router}")


@contextmanager
def headquarters_behind_nat():
    """Give the headquarters a private address, which its provider translates one to one as a cloud does.

    The translation is stateless. Connection tracking would never translate the flows that the tunnels already use.
    """
    inbound = f"ip daddr {BEHIND_NAT} drop; ip daddr {HEADQUARTERS} ip daddr set {BEHIND_NAT}"
    outbound = f"ip saddr {BEHIND_NAT} ip saddr set {HEADQUARTERS}"
    nft(
        "net",
        f"""table ip cloud {{
            chain inbound {{ type filter hook prerouting priority dstnat + 1; {inbound}; }}
            chain outbound {{ type filter hook prerouting priority raw; {outbound}; }}
        }}""",
    )
    ip("net", "address replace 172.31.0.1/30 dev hq")
    renumber("hq-gw", "wan1", f"{BEHIND_NAT}/30", "172.31.0.1")
    try:
        yield
    finally:
        nft("net", "delete table ip cloud")
        renumber("hq-gw", "wan1", f"{HEADQUARTERS}/30", "203.0.113.1")


def masquerade(name, interface):
    run(*inside(name, "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward"))
    rule = f"type nat hook postrouting priority 100; oifname {interface} masquerade fully-random;"
    nft(name, f"table ip provider {{ chain out {{ {rule} }}; }}")


def _cable():
    add_machines("net", "web", *PUBLIC, *(f"{site}-{kind}" for site in SITES for kind in ("gw", "host")))
    connect_management("net", "portal")
    masquerade("net", "portal")
    for target in INTERNET_TARGETS:
        ip("net", f"address add {target}/32 dev lo")
    attach("web", "eth0", f"{WEB}/30", "net", "web", "192.0.2.5")
    attach("hq-gw", "wan1", f"{HEADQUARTERS}/30", "net", "hq", "203.0.113.1")
    for number, (provider, address) in enumerate(PUBLIC.items(), 1):
        attach(provider, "up0", f"{address}/28", "net", provider, f"198.51.100.{16 * number + 1}")
        masquerade(provider, "up0")
    attach("b1-gw", "wan1", "192.168.1.2/24", "isp1", "down0", "192.168.1.1")
    attach("b1-gw", "wan2", "192.168.2.2/24", "isp2", "down0", "192.168.2.1", is_default=False)
    attach("b2-gw", "wan1", "192.168.1.2/24", "isp3", "down0", "192.168.1.1")
    second_provider_route()
    for site, host in HOSTS.items():
        attach(f"{site}-host", "eth0", f"{host}/24", f"{site}-gw", "lan0", LANS[site][0].removesuffix("/24"))
    ip("b1-gw", f"address add {LANS['b1'][1]} dev lan0")

"""A small company on a simulated Internet. Agents reach the portal only through their providers.

    b1-host -- b1-gw -wan1- isp1 (NAT) --+       +-- hq-gw -- hq-host
                     -wan2- isp2 (NAT) --+- net -+-- portal
    b2-host -- b2-gw -wan1- isp3 (NAT) --+       +-- web

``net`` has no default route, so only packets for the portal leave the namespaces.
"""

from contextlib import contextmanager

from tests.bed.network import (
    LANS,
    MANAGEMENT,
    PORTAL_ADDRESS,
    PREFIX,
    SITES,
    dropped,
    inside,
    ip,
    run,
    wire,
)
from tests.bed.portal import INTERNET_TARGETS

WEB, HEADQUARTERS, BEHIND_NAT = "192.0.2.6", "203.0.113.2", "172.31.0.2"
HOSTS = {site: LANS[site][0].replace(".1/24", ".10") for site in SITES}
PUBLIC = {"isp1": "198.51.100.18", "isp2": "198.51.100.34", "isp3": "198.51.100.50"}


def nft(name, commands):
    return run(*inside(name, "nft", commands))


def black_hole(provider):
    """Drop everything that a provider forwards, while the carrier stays up."""
    return dropped(provider, "inet", "forward", "")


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


def attach(name, interface, address, router, port, router_address, *, is_default=True):
    wire(name, interface, router, port)
    ip(name, f"address add {address} dev {interface}")
    ip(router, f"address add {router_address}/{address.partition('/')[2]} dev {port}")
    if is_default:
        ip(name, f"route add default via {router_address}")


def _masquerade(name, interface):
    run(*inside(name, "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward"))
    rule = f"type nat hook postrouting priority 100; oifname {interface} masquerade fully-random;"
    nft(name, f"table ip provider {{ chain out {{ {rule} }}; }}")


def make_internet():
    for name in ("net", "web", *PUBLIC, *(f"{site}-{kind}" for site in SITES for kind in ("gw", "host"))):
        run("ip", "netns", "add", f"{PREFIX}{name}")
        ip(name, "link set lo up")
    run(*f"ip link add {MANAGEMENT} up type veth peer name portal netns {PREFIX}net".split())
    run("ip", "address", "add", f"{PORTAL_ADDRESS}/30", "dev", MANAGEMENT)
    ip("net", "address add 10.255.7.2/30 dev portal")
    ip("net", "link set portal up")
    _masquerade("net", "portal")
    for target in INTERNET_TARGETS:
        ip("net", f"address add {target}/32 dev lo")
    attach("web", "eth0", f"{WEB}/30", "net", "web", "192.0.2.5")
    attach("hq-gw", "wan1", f"{HEADQUARTERS}/30", "net", "hq", "203.0.113.1")
    for number, (provider, address) in enumerate(PUBLIC.items(), 1):
        attach(provider, "up0", f"{address}/28", "net", provider, f"198.51.100.{16 * number + 1}")
        _masquerade(provider, "up0")
    attach("b1-gw", "wan1", "192.168.1.2/24", "isp1", "down0", "192.168.1.1")
    attach("b1-gw", "wan2", "192.168.2.2/24", "isp2", "down0", "192.168.2.1", is_default=False)
    attach("b2-gw", "wan1", "192.168.1.2/24", "isp3", "down0", "192.168.1.1")
    second_provider_route()
    for site, host in HOSTS.items():
        attach(f"{site}-host", "eth0", f"{host}/24", f"{site}-gw", "lan0", LANS[site][0].removesuffix("/24"))
    ip("b1-gw", f"address add {LANS['b1'][1]} dev lan0")

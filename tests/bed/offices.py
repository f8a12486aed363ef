"""Topology: three offices, each with two lines behind NAT. Agents reach the portal only through their providers.

    paris-host -- paris-gw -wan1- paris-isp1 --+       +-- web
                           -wan2- paris-isp2 --+- net -+-- portal
    lyon and nice likewise --------------------+

Each provider's router passes all that comes from outside to the gateway, and queues uploads for half a second.
"""

import socket

from nfvportal.datapath.linux.conntrack import connections, forget
from tests.bed.internet import UNBONDED, WEB, masquerade
from tests.bed.network import (
    NAME_SERVER,
    add_machines,
    at,
    attach,
    connect_management,
    ip,
    nft,
    on,
    socket_of,
    wire,
)
from tests.bed.portal import INTERNET_TARGETS
from tests.support.lan_clients import dhcp_lease
from tests.support.waiting import wait_until

OFFICES = {"paris": 11, "lyon": 12, "nice": 13}
ZONE = "dyn.example"  # ``web`` may serve it
DOWNLOAD_MBPS, UPLOAD_MBPS = {1: 50, 2: 20}, {1: 10, 2: 5}


def public(office, line):
    return f"198.51.100.{8 * OFFICES[office] + 4 * line + 2}"


def one_office(bed):
    """Only ``paris`` is known to the portal. It is added with the form, as ``docs/wan/guide.md`` does."""
    _cable(bed)
    office_add(bed, "paris")


def office_add(bed, name):
    """Add an office, enrol its gateway, and let its host take a lease."""
    _cable_office(name)
    lines = {"uplinks-0": ["wan1", "wan2"], "uplinks-3": ["", ""]}
    lines |= {"uplinks-1": list(DOWNLOAD_MBPS.values()), "uplinks-2": list(UPLOAD_MBPS.values())}
    lan = {"interface": "lan0", "address": f"10.{OFFICES[name]}.1.1/24"}
    form = {"name": name, "traffic_classes": "voice", **lines, **lan}
    bed.enrol(f"{name}-gw", bed.operator.add_device("/wan/sites/add/?standalone", **form))
    lease_take(name)
    wait_uplinks(bed.operator, name, wan1="up", wan2="up")


def lease_take(name):
    host, mac = f"{name}-host", f"02:00:00:00:00:{OFFICES[name]}"
    ip(host, f"link set eth0 address {mac}")
    lease = wait_until(lambda: dhcp_lease(socket_of(host, "udp", port=None), mac, timeout_s=2), "a lease")
    on(host, *lease.commands)


def host_of(name):
    """Return the address of an office's host."""
    return ip(f"{name}-host", "-4 -brief address show eth0").split()[2].partition("/")[0]


def uplinks(operator, name):
    """Return an office's uplinks by port, with their states."""
    return {
        row["interface"]: row for row in operator.rows("wan/uplink-status") if row["gateway"] == f"{name}-gw"
    }


def wait_uplinks(operator, name, **states):
    def shown():
        return {port: row["state"] for port, row in uplinks(operator, name).items()}

    operator.wait(lambda: shown() == states, f"the uplinks of {name} are {states}")


def headquarters_make(bed):
    """Connect the office ``lyon`` to ``paris``, and add ``nice`` as a new branch."""
    operator = bed.operator
    for line, row in enumerate(uplinks(operator, "paris").values(), 1):
        rates = {"capacity_bps": DOWNLOAD_MBPS[line], "upload_bps": UPLOAD_MBPS[line]}
        path = f"/wan/gateways/paris-gw/uplinks/{row['id']}/"
        operator.submit(path, **rates, public_address=public("paris", line))
    endpoint = operator.row("inventory/interfaces", {"device": "paris-gw", "name": "wan1"})["id"]
    operator.submit("/wan/gateways/paris-gw/branches/add/", branch="lyon-gw", endpoint=endpoint)
    _cable_office("nice")
    branch = {"headquarters": "paris-gw", "internet_end": "wan1", "internet_links": "wan1 50"}
    branch |= dict.fromkeys(UNBONDED, "on")  # as the form preselects them
    bed.enrol("nice-gw", operator.add_site(name="nice", interface="lan0", address="10.13.1.1/24", **branch))
    lease_take("nice")
    operator.wait_up()


def ordinary_nat(provider, *options):
    """Have a provider's router drop what nobody inside has asked for. ``options`` are those of ``masquerade``."""
    translation = (
        f"type nat hook postrouting priority 90; oifname up0 meta l4proto udp masquerade {' '.join(options)};"
    )
    closed = "type filter hook input priority 0; iifname up0 drop;"
    nft(provider, "flush chain ip provider exposed")
    nft(provider, "table ip ordinary; delete table ip ordinary")
    nft(provider, f"table ip ordinary {{ chain out {{ {translation} }}; chain in {{ {closed} }}; }}")
    with at(provider):
        forget([each for each in connections() if each.original.protocol == socket.IPPROTO_UDP])


def expose(provider, own):
    """Have a provider's router pass all that comes from outside to an address."""
    exposed = f"type nat hook prerouting priority dstnat; iifname up0 dnat to {own};"
    nft(provider, "table ip ordinary; delete table ip ordinary")
    nft(provider, f"table ip provider {{ chain exposed {{ {exposed} }}; }}")


def _cable(bed):
    add_machines("net", "web")
    connect_management("net", "portal")
    masquerade("net", "portal")
    for each in (NAME_SERVER, *INTERNET_TARGETS):
        ip("net", f"address add {each}/32 dev lo")
    attach("web", "eth0", f"{WEB}/30", "net", "web", "192.0.2.5")
    options = f"--no-daemon --conf-file=/dev/null --no-resolv --no-hosts --address=/www.example/{WEB}"
    bed.start("net", "dnsmasq", *options.split(), f"--server=/{ZONE}/{WEB}")


def _cable_office(name):
    """A scenario removes these machines with their agents."""
    add_machines(f"{name}-gw", f"{name}-host")
    wire(f"{name}-gw", "lan0", f"{name}-host", "eth0")
    for line in (1, 2):
        _add_provider(name, line)


def _add_provider(name, line):
    provider, own, router = f"{name}-isp{line}", f"192.168.{line}.2", f"192.168.{line}.1"
    head, last = public(name, line).rsplit(".", 1)
    add_machines(provider)
    attach(provider, "up0", f"{head}.{last}/30", "net", provider, f"{head}.{int(last) - 1}")
    attach(f"{name}-gw", f"wan{line}", f"{own}/24", provider, "down0", router, is_default=False)
    ip(f"{name}-gw", f"route add default via {router} metric {line}00")
    ip(provider, f"route add 10.{OFFICES[name]}.0.0/16 via {own}")
    masquerade(provider, "up0")
    expose(provider, own)
    on(provider, f"tc qdisc add dev up0 root tbf rate {UPLOAD_MBPS[line]}mbit burst 16k latency 500ms")

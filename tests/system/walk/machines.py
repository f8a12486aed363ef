"""The walk's topology. Agents reach the portal through their uplinks.

b1a, b1b -- b1 =wan1..3=+       +- web       A host is named after its site and network.
b2a, b2b -- b2 =wan1..3=+- net -+- portal    A branch's wan2 is behind NAT, and wan1 has IPv6, as has wan3 of b1.
hqa, hqb -- hq =wan1..2=+                    Each gateway has an appliance, which drops the port ``UDP``.

``net`` is each provider's router, and routes the sites' addresses to a gateway to probe it. All ports have GRO and TSO.
The backup headquarters is on ``net`` too. The standby has uplinks of its own, and shares the LANs of b2.
"""

import contextlib
import itertools
import re
import socket
from collections import Counter
from pathlib import Path

from nfvportal.datapath.linux.syscalls import offloads_on
from tests.bed.dhcpv6 import accept_only, dhcpd_command
from tests.bed.network import (
    NAME_SERVER,
    add_machines,
    at,
    attach,
    connect_management,
    inside,
    ip,
    nft,
    pids_of,
    wire,
)
from tests.bed.portal import INTERNET_TARGETS
from tests.bed.processes import run
from tests.system.walk.state import (
    BACKUP,
    BACKUP_ADDRESS,
    DELEGATIONS,
    FIRST,
    FOR_NETWORK,
    HOSTS,
    LAB_HOST,
    SITES,
    STANDBY,
    UDP,
    WEB,
    WEB_6,
    address,
    mac_of,
    plugged,
    ports,
    public,
    uplink_ends,
)

ALLOTTED = (
    r"(?<=table )\d+|(?<=lookup )\d+|(?<=id )\d+|(?<=refcnt )\d+|(?<=expires )\d+|(?<=169\.254\.)\d+\.\d+"
    r"|(?<=metric )\d{10}|(?<=link_)\d+"
)
TUNNEL_ADDRESSES = r", '169\.254\.[-./\d]+'"  # in a set, nft merges those that happen to be adjacent
FORMER_UPLINK = r""", '("wan3"|198\.51\.100\.(76|140)/30|203\.0\.113\.8/30)'"""  # the firewall remembers it
FORMER_NETWORKS = r"^hq: table ip6? nfvportal_wan_firewall . set (rejected|uplinks) . elements"  # likewise
# Ports stay as they were set up, and a host stays with a backup provider while it has flows there.
# The agent keeps its own routes to the portal (protocol 219) for ten minutes.
MAY_STAY = (
    r"fe80:|ff00::/8|^link lanb|wall[01]|^qdisc noqueue|172\.31\.0\.3|promote_secondaries"
    r"|chain by_host . ip saddr [^&]|proto 219"
)


def sh(machine, script):
    return run(*inside(machine, "sh", "-ec", script), errors="replace")


def socket_at(machine, *kind):
    with at(machine):
        made = socket.socket(*kind)
    made.setblocking(False)
    return made


def cable(bed):
    """Create the machines; return their inventory."""
    add_machines(*SITES, *HOSTS, "web", "net", *(f"{site}-wall" for site in SITES))
    connect_management("net", "portal")
    attach("web", "eth0", f"{WEB}/30", "net", "web", "192.0.2.5")
    sh("web", f"ip address add {WEB_6}/64 dev eth0 nodad; ip route add default via {WEB_6}0")
    sh(
        "net",
        f"ip address add {WEB_6}0/64 dev web nodad; sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1",
    )
    nft(
        "net",
        "table ip nat { chain out { type nat hook postrouting priority 100; oifname portal masquerade; }; }",
    )
    sh("net", "sysctl -qw net.ipv4.ping_group_range='0 0'")
    for each in (NAME_SERVER, *INTERNET_TARGETS):
        ip("net", f"address add {each} dev lo")
    interfaces = []
    for site in SITES:
        _add_appliance(site)
        for n in ports(site):
            own, router = uplink_ends(site, n)
            attach(site, f"wan{n}", f"{own}/30", "net", f"{site}-wan{n}", router, is_default=False)
            plug(site, n)
            interfaces.append({"device": site, "name": f"wan{n}", "addresses": [f"{own}/30"]})
            ip("net", f"rule add iif lo from {router} to 10.0.0.0/8 table {SITES[site]}{n}")
            if own != public(site, n):
                nft("net", f"add rule ip nat out ip saddr {own} snat to {public(site, n)}")
    for host in HOSTS:
        sh(host, "sysctl -qw net.ipv6.conf.default.accept_ra=0 net.ipv4.ping_group_range='0 0'")
        ip(host, f"link add eth0 address {mac_of(host)} up type bridge mcast_snooping 0")
        ip(host, f"link add first master eth0 up type veth peer name lan{host[2]} netns {host[:2]}")
    ip("b1a", f"address add {LAB_HOST} dev lo")
    options = "--no-daemon --conf-file=/dev/null --no-resolv --no-hosts --local=/#/"
    options += f" --address=/www.example/blocked.test/{WEB}"
    bed.start("net", "dnsmasq", *options.split())
    prefixes = {f"b1-wan{n}": prefix for n, prefix in DELEGATIONS.items()}
    bed.start("net", *dhcpd_command("net", bed.portal.folder, prefixes))
    accept_only("net", {"b1-wan3": DELEGATIONS[3]})
    _add_spares()
    interfaces.append({"device": BACKUP, "name": "wan1", "addresses": [f"{BACKUP_ADDRESS}/30"]})
    for machine in (*SITES, *HOSTS, BACKUP, STANDBY, "net", "web"):
        with at(machine):
            for _, interface in socket.if_nameindex():
                offloads_on(interface)
    follow(None, FIRST)
    return {
        "sites": [{"name": site, "time_zone": "UTC"} for site in (*SITES, BACKUP)],
        "interfaces": interfaces,
    }


def _add_spares():
    add_machines(BACKUP, STANDBY, f"{STANDBY}-wall")
    attach(BACKUP, "wan1", f"{BACKUP_ADDRESS}/30", "net", BACKUP, "203.0.113.5")
    wire(BACKUP, "lana", BACKUP, "hosts")
    _add_appliance(STANDBY)
    for n in (1, 2, 3):
        attach(
            STANDBY,
            f"wan{n}",
            f"198.51.100.{202 + 4 * n}/30",
            "net",
            f"spare{n}",
            f"198.51.100.{201 + 4 * n}",
            is_default=False,
        )
        ip(STANDBY, f"route add default via 198.51.100.{201 + 4 * n} metric {n}00")
    for host in ("b2a", "b2b"):
        wire(STANDBY, f"lan{host[2]}", host, "second")
        ip(host, "link set second master eth0")
    ip("net", "link add vrrp up type bridge mcast_snooping 0")
    for number, name in enumerate(("b2", STANDBY), 1):
        wire(name, "vrrp", "net", f"{name}-vrrp")
        ip(name, f"address add 172.31.0.{number}/24 dev vrrp")
        ip("net", f"link set {name}-vrrp master vrrp")


def _add_appliance(site):
    wall = f"{site}-wall"
    ip(wall, "link add br0 up type bridge")
    for port in ("wall0", "wall1"):
        wire(site, port, wall, port)
        ip(wall, f"link set {port} master br0")
    nft(
        wall,
        f"table bridge wall {{ chain passing {{ type filter hook forward priority 0; udp dport {UDP} drop; }}; }}",
    )


def plug(site, n):
    script = f"ip link set wan{n} up; ip route replace default via {uplink_ends(site, n)[1]} metric {n}00"
    if n == 1 or (site, n) == ("b1", 3):
        script += f"; ip address replace fe80::2/64 dev wan{n} nodad"
        script += f"; ip route replace default via fe80::1 dev wan{n} metric {n}024"
    sh(site, script)


def _route_to(site, n):
    """Set the provider's routes to a site, which go when its port is down."""
    ip("net", f"route replace default via {uplink_ends(site, n)[0]} table {SITES[site]}{n}")
    if n == 1:
        ip("net", f"address replace fe80::1/64 dev {site}-wan1 nodad")
        ip("net", f"route replace 2001:db8:{SITES[site]}::/48 via fe80::2 dev {site}-wan1")
    elif (site, n) == ("b1", 3):
        ip("net", "address replace fe80::1/64 dev b1-wan3 nodad")
        ip("net", f"route replace {DELEGATIONS[3]} via fe80::2 dev b1-wan3")


def follow(before, after):
    """Address the hosts, and plug or pull cables. Without `before`, do it all."""
    for host, (version, length) in itertools.product(HOSTS, ((4, "24"), (6, "64 nodad"))):
        new = address(after, host, version)
        if not before or new != address(before, host, version):
            sh(host, f"ip -{version} address flush dev eth0 scope global")
            if new:
                ip(host, f"address add {new}/{length} dev eth0")
                ip(host, f"-{version} route replace default via {address(after, host, version, 1)}")
    for site, n in ((each, n) for each in SITES for n in ports(each)):
        if not before or any(
            before[f"{site}.{name}"] != after[f"{site}.{name}"] for name in ("cut", "uplinks")
        ):
            sh("net", f"ip link set {site}-wan{n} {'down' if after[f'{site}.cut'] == n else 'up'}")
            if n != after[f"{site}.cut"]:
                if (site, n) == ("b1", 1):
                    ip("net", f"route replace {FOR_NETWORK[:-1]}0/30 via {public(site, n)}")
                _route_to(site, n)
            if n in plugged(after, site):
                plug(site, n)
            else:
                ip(site, f"link set wan{n} down")


def snapshot():
    """Return what the gateways hold, as lines without the numbers that are allotted as they come."""
    found = Counter()
    for site in SITES:
        lines, place = [], {}
        rules = re.sub(r",\n\s+", ", ", sh(site, "nft -s list ruleset"))
        for line in (
            re.sub(r"(flags [^\n]*(?:dynamic|timeout)[^{}]*)elements = \{[^}]*\}", r"\1", rules)
            .replace("\n\n", "\n")
            .splitlines()
        ):
            depth = line.count("\t")
            place[depth] = re.sub(
                r"\{ (.*?) \}", lambda items: str(sorted(items[1].split(", "))), line.strip()
            )
            lines += [" ".join(place[each] for each in range(depth + 1))] * (line.strip() not in ("", "}"))
        lines += sh(
            site,
            r"""
            ip -d -o link |
                sed -E 's/^[0-9]+: ([^:@]+)[^ ]* (<[^>]*> mtu [0-9]+).*(promiscuity [0-9]+).*/link \1 \2 \3/'
            ip -o address | awk '{ print "address", $2, $4 }'
            ip rule; ip -6 rule | sed 's/^/IPv6 /'; ip route show table all
            ip nexthop; ip neighbour show proxy; ip mptcp endpoint; ip mptcp limits; tc qdisc
            sysctl net.ipv4 net.mptcp 2>/dev/null | grep -v fastopen_key""",
        ).splitlines()
        for pid in pids_of(site):
            with contextlib.suppress(OSError):
                words = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
                lines.append("process " + " ".join(Path(each).name for each in words[:4]))
        lines = [
            re.sub(f"{TUNNEL_ADDRESSES}|{FORMER_UPLINK}", "", line)
            for line in lines
            if not re.search(MAY_STAY, line)
        ]
        found.update(f"{site}: {re.sub(ALLOTTED, 'N', line)}" for line in lines)
    return Counter({line: count for line, count in found.items() if not re.search(FORMER_NETWORKS, line)})

"""Unmodified Linux bridges and routers, cabled to the box of ``inline.py``.

[ box ] NAME-lan --- lan [ NAME ]
        NAME-wan --- wan
"""

import contextlib

from nfvportal.datapath.linux.syscalls import write_sysctls
from tests.bed.faults import dropped
from tests.bed.inline import DENIED_PORT, ROUTER, UPLINK
from tests.bed.network import HERE, add_machines, at, ip, nft

# Only the LAN side may open connections.
STATEFUL = f"""
table bridge side {{ chain entry {{ type filter hook prerouting priority -300; iifname lan meta mark set 1; }}; }}
table inet wall {{
  chain forward {{
    type filter hook forward priority 0; policy drop;
    ct state established,related accept; icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} accept;
    th dport {DENIED_PORT} drop; meta mark 1 accept; iifname lan accept;
  }}
}}"""
MASQUERADE = (
    "\ntable ip nat { chain out { type nat hook postrouting priority 100; oifname wan masquerade; }; }"
)


class Machine:
    """An appliance of the kind ``bridge``, ``router`` or ``tap``. ``spec`` describes it to the agent."""

    def __init__(self, name, kind="bridge", rules=STATEFUL):
        self.name, self.kind = name, kind
        self.spec = {"name": name, "lan_interface": f"{name}-lan", "wan_interface": f"{name}-wan"}
        add_machines(name)
        with at(name):
            write_sysctls({f"net/bridge/bridge-nf-call-{each}": "1" for each in ("iptables", "ip6tables")})
            write_sysctls({"net/ipv4/ip_forward": "1", "net/ipv6/conf/default/disable_ipv6": "1"})
        ip(name, "link add br0 up type bridge mcast_snooping 0")
        self.plug()
        if rules:
            nft(name, rules + MASQUERADE * (kind == "router"))

    def plug(self):
        for number, (side, address) in enumerate({"lan": ROUTER, "wan": UPLINK}.items()):
            peer = f"peer {side} address 02:00:00:00:aa:0{number} netns {self.name}"
            ip(HERE, f"link add {self.name}-{side} type veth {peer}")
            ip(self.name, f"link set {side} up" + " master br0" * (self.kind == "bridge"))
            if self.kind == "router":
                ip(self.name, f"address add {address}/24 dev {side}")

    def unplug(self):
        ip(HERE, f"link delete {self.name}-lan", f"link delete {self.name}-wan")

    def hung(self):
        """Return a context in which it keeps the carrier, and passes nothing."""
        return dropped(self.name, "netdev", "ingress device lan", "")

    @contextlib.contextmanager
    def cabled_directly(self):
        """Join its ports to the box's own, without an agent."""
        write_sysctls({f"net/bridge/bridge-nf-call-{each}": "0" for each in ("iptables", "ip6tables")})
        for side in ("lan", "wan"):
            ip(HERE, f"link add to-{side} up type bridge mcast_snooping 0")
            for name in (f"{side}0", f"{self.name}-{side}"):
                ip(HERE, f"link set {name} master to-{side} up")
        yield
        for side in ("lan", "wan"):
            ip(HERE, f"link delete to-{side}")

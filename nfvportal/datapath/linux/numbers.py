"""The kernel numbers of the built-in features. Importing this module fails if two of them collide.

Operators' firewalls contain these values, so they never change. Rule and chain priorities are listed in the order in
which the kernel evaluates them. Together they give the packet path of ``docs/architecture.md``.
"""

from typing import Final, NamedTuple

from nfvportal.datapath.linux.allocation import Allocation, Space

BUILT_IN: Final = Allocation()
_block = BUILT_IN.reserve


class Hook(NamedTuple):
    """The place of an nftables base chain. As text, it is the chain's first line."""

    name: str
    priority: int
    type: str = "filter"

    def __str__(self) -> str:
        return f"type {self.type} hook {self.name} priority {self.priority}"

    def on(self, device: str) -> str:
        """Return the first line of a chain in the family ``netdev``."""
        return f'type filter hook {self.name} device "{device}" priority {self.priority}'


def _one(owner: str, space: Space, number: int) -> int:
    return _block(owner, space, number)[0]


def _marked_tables(owner: str, first: int, count: int) -> range:
    """Reserve marks, each of which selects the routing table of the same number."""
    _block(owner, "mark", first, count)
    return _block(owner, "table", first, count)


def _hook(owner: str, name: Space, priority: int, type: str = "filter") -> Hook:
    return Hook(name, _one(owner, name, priority), type)


OWN_PROTOCOLS: Final = range(200, 220)
SITE_PROTOCOL: Final = _one("Virtual subnets and hosts", "protocol", 200)
# Each of these features owns only the entries in its own tables.
STEERING_PROTOCOL: Final = _one("Tunnels, QoS steering, reservations and the TCP proxy", "protocol", 201)
PROTECTION_PROTOCOL: Final = _one("Route protection", "protocol", 202)
PUBLIC_ADDRESS_PROTOCOL: Final = _one("Public addresses of chains", "protocol", 203)
LAN_PROTOCOL: Final = _one("LAN routes during an address overlap", "protocol", 204)
STATIC_PROTOCOL: Final = _one("Static routes and further public addresses", "protocol", 205)
IPSEC_PROTOCOL: Final = _one("IPsec peers", "protocol", 206)
INTERNET_PROTOCOL: Final = _one("Internet access", "protocol", 207)
BGP_PROTOCOL: Final = _one("BGP", "protocol", 209)
PORTAL_PROTOCOL: Final = _one("Routes to the portal", "protocol", 219)

FORMER_SITE_TABLES: Final = _block("Virtual subnets of release 0.1", "table", 10_001, 255)
HOST_TABLES: Final = _block("Hosts", "table", 20_000, 256)
PROTECTION_TABLES: Final = _block("Route protection", "table", 0x43000000, 1 << 24)
RELAY_TABLES: Final = _block("Relays", "table", 0x44000000, 1 << 24)
PREPARED_RELAY_TABLES: Final = _block("Prepared relays", "table", 0x45000000, 1 << 24)
RESERVATION_MARKS: Final = _marked_tables("Reservations", 0x4D000000, 1 << 21)
ROUTED_RESERVATION_MARK: Final = _one("Reservations, after routing", "mark", 0x4D200000)
PORTAL_TABLES: Final = _block("Routes to the portal", "table", 0x4E400000, 1 << 17)
LAN_TABLE: Final = _one("LAN routes during an address overlap", "table", 0x4E420000)
IPSEC_TABLE: Final = _one("IPsec peers", "table", 0x4E420100)
IPSEC_USERSPACE_TABLE: Final = _one("IPsec peers: unused routes of userspace ESP", "table", 0x4E420101)
INTERNET_CONNECTIONS: Final = _block("Internet access", "conntrack mark", 0x4E430000, 1 << 16)
ATTACHMENT_MARK: Final = _one("Attachment points", "mark", 0x4E430001)
INTERNET_MARKS: Final = _marked_tables("Internet access", 0x4E430002, (1 << 16) - 2)
SEGMENT_MARK: Final = _one("Attachment points: segments of offloaded UDP", "mark", 0x4E440000)
PROXY_MARK: Final = _marked_tables("TCP proxy", 0x4E440001, 1)[0]
VRRP_MARK: Final = _one("Standby: advertisements from the tunnel", "mark", 0x4E440002)
DIRECT_MARK: Final = _marked_tables("Direct tunnels: their encrypted packets", 0x4E440010, 1)[0]
DIRECT_TABLE: Final = _one("Direct tunnels", "table", 0x4E440011)
DIVERSION_MARKS: Final = _block(
    "Attachment points: inbound packets, until they are diverted", "mark", 0x4E440100, 256
)
CARRIER_MARKS: Final = _marked_tables("Spread flows and short transfers, at a headquarters", 0x4E440200, 256)
TUNNEL_MARKS: Final = _marked_tables("Tunnels", 0x4E450000, 1 << 16)
# Also the IDs of their nexthop objects.
SITE_TABLES: Final = _marked_tables("Virtual subnets", 0x4E460000, 1 << 24)
WITNESS_BIT: Final = _one("Guard: this bit, at the end of postrouting", "mark", 0x80000000)
# The IDs of XFRM interfaces, by the number of their tunnel.
IPSEC_INTERFACE_IDS: Final = range(0x4E000000, 0x4F000000)
# Names of the interfaces that the agent creates, as shell patterns. Tunnels have their port and side in the name.
INTERFACES: Final = (
    "nfv*",
    *(f"{kind}{digit}????{side}" for kind in ("wg", "vx") for digit in "45" for side in "ab"),
)

# Before the operator's own rules, which would send packets away that are for the proxy.
PROXY_RULE: Final = _one("TCP proxy", "rule priority", 1)
RELAY_RULES: Final = _block("Relays", "rule priority", 4_900, 2)
PREPARED_RELAY_RULES: Final = _block("Prepared relays", "rule priority", 4_902, 6)
PROTECTION_RULES: Final = _block("Route protection", "rule priority", 5_000, 2_000)
PORTAL_RULE: Final = _one("Routes to the portal", "rule priority", 8_000)
TUNNEL_RULE: Final = _one("Tunnels", "rule priority", 9_000)
IPSEC_ENDPOINT_RULE: Final = _one("IPsec peers: the uplink of IKE and ESP", "rule priority", 9_110)
IPSEC_RULE: Final = _one("IPsec peers", "rule priority", 9_111)
IPSEC_USERSPACE_RULE: Final = _one("IPsec peers: unused routes of userspace ESP", "rule priority", 9_112)
INTERNET_RULE: Final = _one("Internet access", "rule priority", 9_200)
LAN_RULE: Final = _one("LAN routes during an address overlap", "rule priority", 9_300)
RESERVATION_RULE: Final = _one("Reservations", "rule priority", 9_400)
DIRECT_RULE: Final = _one("Direct tunnels", "rule priority", 9_450)
DETOUR_RULE: Final = _one("QoS steering and disjoint paths", "rule priority", 9_500)
CARRIER_RULE: Final = _one("Spread flows and short transfers", "rule priority", 9_510)
# The first ones are for IPv6, whose prefixes are longer.
SITE_RULES: Final = _block("Virtual subnets", "rule priority", 9_904, 130)
HOST_RULES: Final = _block("Hosts", "rule priority", 20_000, 256)
TUNNEL_FALLBACK_RULE: Final = _one("Tunnels, after the main table", "rule priority", 32_800)
INTERNET_FALLBACK_RULES: Final = _block("Internet access, after the main table", "rule priority", 33_000, 32)

QDISC_HANDLE: Final = _one("QoS and reservations", "qdisc handle", 0x4E46)
FILTER_PRIORITY: Final = _one("Attachment points: tc filters", "filter priority", 1)
FILTER_HANDLES: Final = _block("Attachment points: tc filters", "filter handle", 0x4E460000, 16)
SUBFLOW_LOG_GROUP: Final = _one("Subflow reports", "log group", 20_038)
PROXY_LOG_GROUP: Final = _one("TCP proxy: delayed handshakes", "log group", 20_039)
RESOLVER_LOG_GROUP: Final = _one("Resolver: blocked names", "log group", 20_040)
DIRECT_LOG_GROUP: Final = _one("Direct tunnels", "log group", 20_041)
EXPORT_LOG_GROUP: Final = _one("Log export: denied packets", "log group", 20_042)
DELETION_GROUP: Final = _one(
    "Chain servers: interfaces while they are deleted", "interface group", 0x6E667664
)
PROXY_HANDLE: Final = _one("TCP proxy: packet priority of delayed handshakes", "qdisc handle", 0x4E44)
PROXY_ENDPOINTS: Final = _block("TCP proxy", "MPTCP endpoint", 200, 8)

CHAIN_INGRESS: Final = _hook("Attachment points: divert to the chains", "ingress", -500)
REMOTE_INGRESS: Final = _hook("Remote access: between the tunnels and their network", "ingress", 300)
QUEUE_INGRESS: Final = _hook("Download queues", "ingress", 400)
FORWARDER_INGRESS: Final = _hook("Attachment points: the forwarder's own interfaces", "ingress", 500)

DIVERSION_CHECK: Final = _hook(
    "Attachment points: drop packets that missed the classifier", "prerouting", -500
)
IPSEC_INBOUND: Final = _hook("IPsec peers: drop forged sources", "prerouting", -320)
VRRP_PREROUTING: Final = _hook("Standby: accept VRRP only from the other gateway", "prerouting", -305)
FAILOVER_TEST: Final = _hook("Failover tests", "prerouting", -301)
DEDUPLICATION: Final = _hook("Packet duplication: drop the second copy", "prerouting", -300)
BLOCK_FROM_LAN: Final = _hook("Attachment points: block networks without their chain", "prerouting", -160)
HAIRPIN_MARKING: Final = _hook("Port forwards: recognise hairpin access", "prerouting", -153)
RESERVATION_MARKING: Final = _hook("Reservations: classify", "prerouting", -152)
INTERNET_STEERING: Final = _hook("Internet access: select the exit", "prerouting", -151)
PROXY_INTERCEPTION: Final = _hook("TCP proxy: intercept", "prerouting", -150)
CLASS_STEERING: Final = _hook("QoS steering", "prerouting", -149)
FORWARD_HELPERS: Final = _hook("Connection helpers of port forwards", "prerouting", -148)
RESOLVER_REDIRECTION: Final = _hook("Zones: lead DNS to a network's view", "prerouting", -98, "nat")
PORT_FORWARDING: Final = _hook("Port forwards", "prerouting", -97, "nat")
DNS_REDIRECTION: Final = _hook("Internet access: replace a failed resolver", "prerouting", -96, "nat")
AFTER_DNAT: Final = _hook("Internet access: connections redirected into the site", "prerouting", -95)
RESERVATION_AFTER_NAT: Final = _hook("Reservations: classify downloads from the Internet", "prerouting", -94)
CLASS_STEERING_AFTER_NAT: Final = _hook("QoS steering towards branches", "prerouting", -93)
SUBFLOW_STEERING: Final = _hook("Disjoint paths", "prerouting", -90)
FLOW_SPREADING: Final = _hook("Flow spreading", "prerouting", -89)

PROXY_DISCARD: Final = _hook("TCP proxy: discard delayed SYN-ACKs", "input", -310)
ZONES_INPUT: Final = _hook("Zones", "input", -14)
SYNC_INPUT: Final = _hook("Standby: protect the port of conntrackd", "input", -13)
P4_INPUT: Final = _hook("P4 switch: protect its control port", "input", -12)
GUARD_ZONES_INPUT: Final = _hook("Guard: zones", "input", -11)
BLOCK_INPUT: Final = _hook("Block rules", "input", -10)
PROXY_BEFORE_INPUT: Final = _hook("TCP proxy: before an input firewall", "input", -9)
FIREWALL_INPUT: Final = _hook("Firewall", "input", 5)
GUARD_FIREWALL_INPUT: Final = _hook("Guard: firewall", "input", 6)
DIRECT_INPUT: Final = _hook("Direct tunnels: the public endpoint", "input", 8)
PROXY_INPUT: Final = _hook("TCP proxy: detect an input firewall", "input", 1_000)
USAGE_INPUT: Final = _hook("Usage: proxied uploads", "input", 1_001)
FLOWS_INPUT: Final = _hook("Flow export: proxied packets", "input", 1_002)

IPSEC_CLAMP: Final = _hook("IPsec peers: clamp the MSS", "forward", -155)
MSS_CLAMP: Final = _hook("Tunnels: clamp the MSS", "forward", -150)
ZONES_FORWARD: Final = _hook("Zones", "forward", -12)
GUARD_ZONES_FORWARD: Final = _hook("Guard: zones", "forward", -11)
BLOCK_FORWARD: Final = _hook("Block rules", "forward", -10)
ANTI_SPOOFING: Final = _hook("Attachment points: drop spoofed packets", "forward", 0)
GUARD_RESERVATIONS: Final = _hook("Guard: reservations that require encryption", "forward", 3)
SITE_GUARD: Final = _hook("Tunnels: keep site traffic off the uplinks", "forward", 4)
FIREWALL_FORWARD: Final = _hook("Firewall", "forward", 5)
INTERNET_FORWARD: Final = _hook("Internet access: what may leave by a provider", "forward", 6)
GUARD_FIREWALL_FORWARD: Final = _hook("Guard: firewall", "forward", 7)
DIRECT_FORWARD: Final = _hook("Direct tunnels: notice traffic between branches", "forward", 8)
DUPLICATION: Final = _hook("Packet duplication", "forward", 100)
SUBFLOW_LOG: Final = _hook("Subflow reports", "forward", 110)
USAGE_FORWARD: Final = _hook("Usage", "forward", 120)
FLOWS_FORWARD: Final = _hook("Flow export", "forward", 121)

PROXY_HANDSHAKES: Final = _hook("TCP proxy: delay handshakes", "output", -310, "route")
VRRP_OUTPUT: Final = _hook("Standby: copy VRRP into the tunnel", "output", -305)
DYNAMIC_DNS_STEERING: Final = _hook("Dynamic DNS: use the working line", "output", -152, "route")
REPLY_STEERING: Final = _hook("Internet access: the gateway's own replies", "output", -151, "route")
RESERVATION_PROBES: Final = _hook("Reservations: replies to probes", "output", -150)
RESERVATION_OUTPUT: Final = _hook(
    "Reservations: classify connections between branches", "output", -149, "route"
)
ZONES_OUTPUT: Final = _hook("Zones", "output", -13)
P4_OUTPUT: Final = _hook("P4 switch: protect its control port", "output", -12)
GUARD_ZONES_OUTPUT: Final = _hook("Guard: zones", "output", -11)
BLOCK_OUTPUT: Final = _hook("Block rules", "output", -10)
GUARD_RESERVATIONS_OUTPUT: Final = _hook("Guard: reservations that require encryption", "output", 3)
FIREWALL_OUTPUT: Final = _hook("Firewall", "output", 5)
RESOLVER_LOG: Final = _hook("Resolver: blocked names", "output", 110)
USAGE_OUTPUT: Final = _hook("Usage: proxied downloads", "output", 120)
FLOWS_OUTPUT: Final = _hook("Flow export: proxied packets", "output", 121)

CLASS_QUEUEING: Final = _hook("QoS: select the queue", "postrouting", -150)
RESERVATION_QUEUEING: Final = _hook("Reservations: select the queue", "postrouting", -149)
IPSEC_OUTBOUND: Final = _hook("IPsec peers: drop unencrypted packets", "postrouting", 80)
CONNECTION_HELPERS: Final = _hook("Connection helpers", "postrouting", 90)
DYNAMIC_DNS_NAT: Final = _hook("Dynamic DNS: use that line's address", "postrouting", 103, "nat")
HAIRPIN_NAT: Final = _hook("Port forwards: hairpin NAT", "postrouting", 104, "nat")
SOURCE_NAT: Final = _hook("Internet access: NAT", "postrouting", 105, "nat")
AFTER_SNAT: Final = _hook("Internet access: drop untranslated packets", "postrouting", 110)
BLOCK_TO_LAN: Final = _hook("Attachment points: block networks without their chain", "postrouting", 999)
GUARD_WITNESS: Final = _hook("Guard: mark packets while the attachment point exists", "postrouting", 1_000)
GUARD_CHECK: Final = _hook("Guard: drop unmarked packets of a fail-closed chain", "postrouting", 1_001)
GUARD_WITNESS_END: Final = _hook("Guard: clear that mark", "postrouting", 1_002)
DIVERSION_MARKING: Final = _hook("Attachment points: mark packets to divert", "postrouting", 1_003)

CHAIN_EGRESS: Final = _hook("Attachment points: divert to the chains", "egress", -500)
BLOCKED_HOSTS_EGRESS: Final = _hook("Zones: blocked hosts behind a chain", "egress", -499)
QUEUE_EGRESS: Final = _hook("Upload queues", "egress", 400)

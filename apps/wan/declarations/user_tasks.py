"""What users do with the SD-WAN, for the search."""

from nfvportal.plugins import Task, UserRole

ADMIN = UserRole.ADMIN


def _on_tab(tab: str, title: str, keywords: str, minimum: UserRole = UserRole.VIEWER) -> Task:
    """Return a task for which the user first chooses a site. Site-restricted users change no settings there."""
    return Task(title, f"/sites/?tab={tab}", keywords, minimum, by_site=minimum != ADMIN)


TASKS = (
    Task("Add a branch", "/wan/sites/add/", "new create connect site office gateway SD-WAN VPN", ADMIN),
    Task(
        "Add a site",
        "/wan/sites/add/?standalone",
        "new create office router headquarters hub HQ data centre",
        ADMIN,
    ),
    _on_tab("wan", "Connect two sites", "tunnel VPN branch headquarters disconnect", ADMIN),
    _on_tab("wan", "Add an IPsec peer", "new IKEv2 strongSwan partner firewall cloud VPC AWS Azure", ADMIN),
    Task("Find a host", "/wan/lan-hosts/", "client DHCP lease IP MAC address usage", by_site=True),
    Task("Block a host", "/wan/lan-hosts/", "unblock client device MAC address quarantine", ADMIN),
    Task("See the availability report", "/wan/report/", "SLA uptime monthly provider outages", by_site=True),
    _on_tab("wan", "Check a site's links", "uplink status latency RTT packet loss jitter failovers"),
    _on_tab("wan", "Test a failover", "link simulate outage", UserRole.OPERATOR),
    _on_tab("wan", "Add an uplink", "new link provider ISP line LTE cellular DSL fiber", ADMIN),
    _on_tab("wan", "Configure Internet access", "local break-out breakout NAT health check", ADMIN),
    _on_tab("wan", "Configure QoS", "traffic class shaping priority prioritise bandwidth limit VoIP", ADMIN),
    _on_tab("lan", "Add a network or VLAN", "new create LAN subnet guests zone IPv6", ADMIN),
    _on_tab("lan", "Configure DHCP and DNS", "change range options name servers resolver", ADMIN),
    _on_tab("lan", "Reserve a DHCP address", "add reservation static fixed IP lease host printer", ADMIN),
    _on_tab("security", "Add a port forward", "new NAT DNAT publish open server camera inbound", ADMIN),
    _on_tab("security", "Edit firewall rules", "add zone policy allow deny block port ACL guests", ADMIN),
    _on_tab("security", "Set up remote access", "WireGuard home office laptop phone staff revoke", ADMIN),
    _on_tab("wan", "Set up dynamic DNS", "DynDNS DDNS public name", ADMIN),
    _on_tab("security", "See dropped connections", "firewall log denied blocked drops"),
    _on_tab("traffic", "See top hosts and traffic", "bandwidth usage talkers clients throughput"),
    _on_tab("devices", "Add a standby gateway", "high availability HA VRRP redundancy spare", ADMIN),
    Task("Configure BGP", "/config/objects/wan.bgp_neighbours/", "add routing neighbor peer router", ADMIN),
    _on_tab("tools", "Troubleshoot a site", "diagnose checks slow down offline problem"),
    _on_tab("tools", "Ping or traceroute", "tools test reachability host gateway path", UserRole.OPERATOR),
    _on_tab("tools", "Look up a DNS name", "tools lookup dig nslookup resolve", UserRole.OPERATOR),
    _on_tab("tools", "Run a speed test", "tools speedtest measure bandwidth throughput", UserRole.OPERATOR),
    Task("Capture packets", "/sites/?tab=tools", "tools pcap tcpdump Wireshark", ADMIN, by_site=True),
)

"""Everything that the app wan adds to the portal and to agents."""

from apps.wan.declarations.links import ACTIONS, EVENTS, GATEWAY_SAMPLES, KERNEL_NEEDS, QUERIES, RULES
from apps.wan.declarations.reservations import RESERVATION_ACTIONS, RESERVATION_QUERIES
from apps.wan.declarations.site_page import SITE_PARTS
from apps.wan.declarations.user_tasks import TASKS
from apps.wan.formats.direct_spec import IDLE_RANGE_S, IDLE_S
from apps.wan.formats.settings import (
    MAX_HISTORY_DAYS,
    STANDBY_AGENT_TIMEOUT_S,
    STANDBY_HOLD_DOWN_S,
    STANDBY_PREEMPT_S,
    STANDBY_TIMES_S,
)
from nfvportal.plugins import (
    AgentRole,
    AlarmKind,
    AppManifest,
    Benchmark,
    CsvTable,
    Demo,
    JobKind,
    NavItem,
    Periodic,
    Retention,
    SafeValues,
    Setting,
    Topic,
    UserRole,
)

# Each folder, with what of it runs on devices.
FEATURES = {
    "shared": ["engine", "agent", "settings"],
    "uplinks": ["engine", "agent", "settings"],
    "qos": ["engine", "agent", "settings"],
    "internet": ["engine", "agent", "settings"],
    "zones": ["engine", "agent"],
    "reservations": ["engine", "agent"],
    "bonding": ["engine", "agent", "settings"],
    "routing": ["engine", "agent"],
    "ipsec": ["engine", "agent"],
    "lan": ["engine", "agent"],
    "firewall": ["agent"],
    "forwards": ["agent"],
    "standby": ["agent"],
    "remote": ["agent"],
    "dynamic_dns": ["agent"],
    "export": ["agent"],
    "direct": ["engine", "agent"],
    "pairs": ["engine", "agent", "settings"],
    "diagnostics": ["engine", "agent"],
    "history": ["engine", "agent"],
    "gateway": ["agent"],
}
UPLINKS_PAGE = "/sites/{site}/wan/"
PAIR_PAGE = "/wan/pairs/{pair}/"


def _standby_time(default_s: int, meaning: str) -> Setting:
    low_s, high_s = STANDBY_TIMES_S
    description = f"seconds {meaning}, from {low_s} to {high_s}"
    return Setting(str(default_s), description, check="apps.wan.formats.settings:check_standby_time")


MANIFEST = AppManifest(
    name="wan",
    title="WAN",
    django_app="apps.wan",
    pages="apps.wan.urls",
    api="apps.wan.api",
    navigation=[
        NavItem(
            "WAN",
            "/wan/",
            key="w",
            by_site=True,
            children=[
                NavItem("Report", "/wan/report/", by_site=True),
                NavItem("Hosts", "/wan/lan-hosts/", by_site=True),
            ],
        )
    ],
    tasks=TASKS,
    first_steps=[NavItem("Add a site", "/wan/sites/add/")],
    shortcuts={"1…9": "focus that link"},
    topics={
        "wan": Topic("apps.wan.pairs.portal.summaries:wan_snapshot", by_site=True),
        "wan_list": Topic("apps.wan.pairs.portal.summaries:list_snapshot", by_site=True),
        "wan_pair": Topic("apps.wan.history.portal.leases:leased_snapshot", has_key=True, by_site=True),
    },
    api_enums={"WanLinkStateEnum": "apps.wan.events.LINK_STATES"},
    csv_tables={
        "site-pairs": CsvTable(
            "apps.wan.pairs.portal.serializers:SitePairSerializer",
            "apps.wan.pairs.portal.services:edited_pairs",
        )
    },
    tile="apps.wan.overview:tile",
    map_links="apps.wan.overview:map_links",
    site_faults="apps.wan.overview:site_faults",
    explain_roles=["wan.gateway"],
    explain_steps="apps.wan.diagnostics.portal.explain:steps",
    site_sections=("apps.wan.overview:site_links",),
    site_parts=SITE_PARTS,
    explain_name="apps.wan.diagnostics.portal.explain_names:resolution",
    resolver_addresses="apps.wan.shared.portal.ownership:resolver_addresses",
    group_uses="apps.wan.zones.portal.groups:group_uses",
    list_uses="apps.wan.shared.portal.ownership:list_uses",
    site_drops="apps.wan.zones.portal.selectors:site_drops",
    host_names="apps.wan.zones.portal.selectors:host_names",
    records_hosts="apps.wan.zones.portal.selectors:records_hosts",
    site_history="apps.wan.history.portal.timeline:site_history",
    site_removal=["apps.wan.gateway.portal.site_removal:removal_steps"],
    search={
        "Hosts": "apps.wan.gateway.portal.search:search_hosts",
        "Networks": "apps.wan.gateway.portal.search:search_networks",
        "Public addresses": "apps.wan.gateway.portal.search:search_public_addresses",
        "DHCP reservations": "apps.wan.gateway.portal.search:search_reservations",
        "Port forwards": "apps.wan.gateway.portal.search:search_forwards",
        "Site pairs": "apps.wan.overview:search_pairs",
        "WAN links": "apps.wan.overview:search_links",
        "Virtual subnets": "apps.wan.overview:search_subnets",
    },
    roles={
        "wan.gateway": AgentRole(
            "apps.wan.gateway.agent.role:Gateway",
            spec="apps.wan.gateway.portal.specs:gateway_spec",
            summary="apps.wan.gateway.portal.specs:gateway_words",
            revoke="apps.wan.gateway.portal.revocation:gateway_revoke",
            bulk_spec="apps.wan.gateway.portal.specs:gateway_specs",
            samples_task="wan.ingest_gateway_samples",
            samples_owner=GATEWAY_SAMPLES,
            bulk_samples="apps.wan.history.portal.telemetry:gateway_batches_ingest",
            state_lists=["pairs", "tunnels"],
            rolls_back=True,
            shared_addresses="apps.wan.standby.portal.shared_addresses:shared_addresses",
            programs={
                "wg": "wireguard-tools",
                "wireguard-go": "wireguard-go",
                "bird": "bird2",
                "charon-systemd": "charon-systemd",
                "keepalived": "keepalived",
                "conntrackd": "conntrackd",
                "openssl": "openssl",
                "dnsmasq": "dnsmasq-base",
                "dhcpcd": "dhcpcd-base",
                "unbound": "unbound",
                "ping": "iputils-ping",
                "ddclient": "ddclient",
                "nsupdate": "bind9-dnsutils",
            },
            description="Router of a site: Internet access with failover, LAN, firewall and SD-WAN tunnels.",
            requires="Tunnels: `wireguard-tools`, and `wireguard-go` without kernel WireGuard. "
            "Standby: `keepalived`, `openssl`, `conntrackd`. LAN networks: `dnsmasq-base`. Web filters: `unbound`. "
            "Dynamic DNS: `ddclient`, `libio-socket-ssl-perl`, `bind9-dnsutils`. BGP: `bird2`. Time: `chrony`. "
            "Schedules: `tzdata`. Delegated IPv6 prefixes: `dhcpcd-base`. "
            "IPsec: `charon-systemd`, `libstrongswan-standard-plugins`. TCP proxy: kernel MPTCP, `nft_tproxy`. "
            "Disjoint paths: `nftables`.",
        ),
        "wan.host": AgentRole(
            "apps.wan.bonding.agent.host:Host",
            spec="apps.wan.bonding.portal.host_specs:host_spec",
            summary="apps.wan.bonding.portal.host_specs:host_words",
            samples_task="wan.ingest_host_samples",
            samples_owner={},
            description="Configures an address and an MPTCP endpoint per virtual subnet, and reports subflows.",
            requires="Kernel MPTCP. At a branch, an address in one of the virtual subnets.",
        ),
        "lab.traffic": AgentRole(
            "nfvportal.lab.traffic.role:Traffic",
            spec="apps.wan.bonding.portal.host_specs:traffic_spec",
            summary="apps.wan.bonding.portal.host_specs:traffic_words",
            samples_task="wan.ingest_traffic_samples",
            samples_owner={},
            has_mergeable_samples=True,
            description="Sends and receives the demo's WAN traffic.",
            requires="Demo only.",
        ),
    },
    agent_modules=[
        "apps.wan.declarations",
        "apps.wan.formats",
        *(f"apps.wan.{feature}.{part}" for feature, parts in FEATURES.items() for part in parts),
    ],
    kernel_needs=KERNEL_NEEDS,
    user_changed="apps.wan.remote.portal.services:user_follow",
    personal_pages=[NavItem("My VPN devices", "/wan/my-devices/", by_site=True)],
    link_changed="apps.wan.uplinks.portal.services:link_follow",
    port_uses="apps.wan.shared.portal.ownership:port_uses",
    network_prefixes="apps.wan.shared.portal.ownership:network_prefixes",
    home_prefixes="apps.wan.shared.portal.ownership:home_prefixes",
    denied_sources="apps.wan.shared.portal.ownership:denied_sources",
    routed_networks="apps.wan.shared.portal.ownership:routed_networks",
    site_networks="apps.wan.shared.portal.ownership:site_networks",
    events=EVENTS,
    queries=QUERIES | RESERVATION_QUERIES,
    actions=ACTIONS | RESERVATION_ACTIONS,
    rules=RULES,
    alarms={
        "wan.site_cut_off": AlarmKind(
            "Site unreachable",
            "critical",
            3,
            30,
            PAIR_PAGE,
            impact="lost all links",
            description="All links of a site pair are down, or no probes, traffic or ping replies arrive. "
            "Check the gateways and their uplinks.",
        ),
        "wan.headquarters_lost": AlarmKind(
            "Headquarters unreachable",
            "warning",
            3,
            30,
            PAIR_PAGE,
            impact="lost one headquarters",
            description="A branch cannot reach one of its headquarters, and uses another. "
            "Check that headquarters' gateway and its uplink.",
        ),
        "wan.link_down": AlarmKind(
            "Link down",
            "warning",
            30,
            60,
            PAIR_PAGE,
            impact="lost a link and failed over",
            description="A link delivers no probes in one or both directions, outside a failover test. "
            "Check the modem and the provider.",
        ),
        "wan.provider_down": AlarmKind(
            "Internet provider down",
            "warning",
            30,
            60,
            PAIR_PAGE,
            impact="lost an Internet provider",
            description="A provider that serves local break-out fails its health checks, although its link is not "
            "reported down. Check the modem, the provider and the health check targets.",
        ),
        "wan.uplink_down": AlarmKind(
            "Uplink down",
            "warning",
            30,
            60,
            UPLINKS_PAGE,
            impact="lost an Internet uplink",
            description="An uplink of a single site or of a headquarters fails its health checks. The branches' links "
            "that end at it raise no alarms of their own. Check the modem, the provider and the health check targets.",
        ),
        "wan.internet_lost": AlarmKind(
            "No Internet access",
            "critical",
            3,
            30,
            UPLINKS_PAGE,
            impact="lost all Internet uplinks",
            description="All uplinks of a single site or of a headquarters fail their health checks. Check the modems, "
            "and that the health check targets reply to ping.",
        ),
        "wan.link_lossy": AlarmKind(
            "High packet loss",
            "warning",
            60,
            300,
            PAIR_PAGE,
            impact="had a lossy link and failed over",
            description="A link loses so many probes that the gateways avoid it. Check the line quality.",
        ),
        "wan.poor_quality": AlarmKind(
            "Poor link quality",
            "warning",
            0,
            120,
            PAIR_PAGE,
            impact="lost packets, with no better link",
            description="A link has lost at least 3 % of its probes in each of the last three minutes, and no other "
            "link of the site pair is better. Check the site's timeline for a host that fills it, then the line.",
        ),
        "wan.failover_off": AlarmKind(
            "Failover unavailable",
            "warning",
            20,
            30,
            PAIR_PAGE,
            impact="cannot fail over",
            description="Only one of three or more links works, or a gateway receives no probes although traffic "
            "or ping replies arrive. Check the failed links, both agents, and that firewalls allow the probe port.",
        ),
        "wan.forwarding_blocked": AlarmKind(
            "Firewall drops site traffic",
            "critical",
            10,
            10,
            f"{PAIR_PAGE}troubleshoot/",
            impact="lost traffic to a gateway's firewall",
            description="A forward chain of other software, such as Docker, drops the hosts' connections although "
            "the links may be up. The message names the chain and the commands that allow the traffic.",
        ),
        "wan.address_overlap": AlarmKind(
            "Uplink overlaps a site's network",
            "warning",
            0,
            10,
            f"{PAIR_PAGE}troubleshoot/",
            impact="had an uplink in a site's network",
            description="A modem has given an uplink an address in a network of one of the sites. Site traffic stays "
            "out of that uplink, but some of these addresses are unreachable. Give the modem another network.",
        ),
        "wan.private_endpoint": AlarmKind(
            "Headquarters address is private",
            "warning",
            12,
            0,
            f"{PAIR_PAGE}troubleshoot/",
            impact="cannot build a tunnel to the headquarters",
            description="A branch connects to a private address and gets no WireGuard handshake. Set the public "
            "address of the headquarters, and forward the tunnel ports.",
        ),
        "wan.conntrack_full": AlarmKind(
            "Connection table nearly full",
            "warning",
            0,
            60,
            "/devices/{device}/",
            description="A gateway's connection tracking table is 90 % full. When it is full, new connections fail. "
            "Look for a host with unusually many connections, or raise `net.netfilter.nf_conntrack_max`.",
        ),
        "wan.lan_fault": AlarmKind(
            "LAN fault",
            "warning",
            0,
            30,
            "/devices/{device}/",
            description="A gateway cannot fully serve its LAN, for example because dnsmasq rejects a setting. "
            "The message names the cause.",
        ),
        "wan.name_server_down": AlarmKind(
            "Name server down",
            "warning",
            30,
            60,
            "/devices/{device}/",
            description="A name server in a site's DNS settings has not responded to the gateway's last three "
            "queries. Check the server. If it belongs to a provider, it may work only through that provider.",
        ),
        "wan.both_active": AlarmKind(
            "Both HA gateways active",
            "critical",
            20,
            10,
            "/wan/gateways/{gateway}/",
            description="A gateway and its standby both hold the shared addresses. Allow VRRP on their LAN.",
        ),
        "wan.repeated_repair": AlarmKind(
            "Repeated repairs",
            "warning",
            0,
            0,
            "/devices/{device}/",
            silence_s=600,
            description="An agent restored the same routes, rules, tunnel or setting 3 times in 10 minutes. Check for "
            "a flapping interface, or another program that changes them.",
        ),
        "wan.bgp_down": AlarmKind(
            "BGP session down",
            "warning",
            30,
            30,
            "/wan/gateways/{gateway}/routing/",
            description="A gateway has no BGP session with a LAN router, so that router's prefixes are withdrawn. "
            "The message names the last error.",
        ),
        "wan.ipsec_down": AlarmKind(
            "IPsec tunnel down",
            "warning",
            30,
            30,
            "/wan/ipsec-peers/{peer}/",
            description="A tunnel to an IPsec peer is down, or carries only some of its networks. "
            "The message names the cause.",
        ),
        "wan.proxy_off": AlarmKind(
            "TCP proxy not working",
            "warning",
            30,
            0,
            PAIR_PAGE,
            description="The TCP proxy is enabled, but the inventory has no LAN address for one of the gateways, or "
            "a gateway cannot run it. The message names the cause.",
        ),
        "wan.pair_incomplete": AlarmKind(
            "Site pair incomplete",
            "warning",
            30,
            0,
            PAIR_PAGE,
            description="The portal cannot compute the pair's configuration, for example because an interface has "
            "no address. The message names what is missing.",
        ),
    },
    metrics=[
        "apps.wan.pairs.portal.summaries:wan_metrics",
        "apps.wan.uplinks.portal.selectors:uplink_metrics",
    ],
    reactions={
        "wan.link_failed": ["wan.record_failover"],
        "wan.link_restored": ["wan.record_restore"],
        "wan.all_silent": ["wan.record_reachability"],
        "wan.hearing_again": ["wan.record_reachability"],
        "wan.peer_forwarding": ["wan.record_reachability"],
        "wan.peer_not_forwarding": ["wan.record_reachability"],
        "wan.state_repaired": ["wan.record_repair"],
        "wan.gateway.state": ["wan.reconcile_state"],
        "inventory.device_online": ["wan.refresh_agents"],
        "inventory.device_offline": ["wan.refresh_agents"],
        "lab.fault_started": ["wan.refresh_faults"],
        "lab.fault_cleared": ["wan.refresh_faults"],
    },
    bulk_reactions={
        **dict.fromkeys(
            ["wan.record_failover", "wan.record_restore", "wan.record_reachability", "wan.reconcile_state"],
            "apps.wan.gateway.portal.reactions:gateway_events_record",
        ),
        "wan.refresh_agents": "apps.wan.gateway.portal.reactions:agents_announce",
    },
    bulk_owners={
        "apps.wan.shared.portal.ownership:own_links": "apps.wan.shared.portal.ownership:links_confirm",
        "apps.wan.shared.portal.ownership:own_pairs": "apps.wan.shared.portal.ownership:pairs_confirm",
    },
    jobs={
        "wan.import_branches": JobKind(
            "apps.wan.pairs.portal.branch_import:run", "Branch import", minimum=UserRole.ADMIN
        )
    },
    schedule=[
        Periodic(
            "wan.reconcile",
            10,
            "control",
            "reconcile subnet maps, alarms and failover tests with gateway reports",
            when="apps.wan.tasks:reconcile_work",
        ),
        Periodic(
            "wan.reconcile_routes", 60, "control", "check BGP prefixes against the networks of all sites"
        ),
        Periodic(
            "wan.review_direct",
            2,
            "control",
            "bring direct tunnels between branches in line with changes",
            when="apps.wan.tasks:review_direct_work",
        ),
        Periodic(
            "wan.delete_released",
            10,
            "control",
            "delete reservations that the gateways have removed",
            when="apps.wan.tasks:delete_released_work",
        ),
        Periodic(
            "wan.check_unreachable",
            5,
            "notices",
            "update the alarms of site pairs without a working link",
            when="apps.wan.tasks:check_unreachable_work",
        ),
        Periodic(
            "wan.renew_leases",
            5,
            "control",
            "keep fast samples coming for open pages",
            when="apps.wan.tasks:renew_leases_work",
        ),
        Periodic(
            "wan.measure_costs",
            2,
            "engine",
            "work out what recent failovers cost",
            when="apps.wan.tasks:measure_costs_work",
        ),
        Periodic("wan.prune_hosts", 3600, "telemetry", "delete records of hosts after HOST_HISTORY_DAYS"),
        Periodic("wan.rollup", 60, "telemetry", "aggregate link samples by minute and hour"),
        Periodic(
            "wan.partitions", 3600, "telemetry", "create upcoming sample partitions and drop expired ones"
        ),
    ],
    retention={
        "wan.SubflowLink": Retention(at="at", days=1, per="pair", rows_per=20_000, order="at"),
        # The task wan.prune_hosts limits the age of these four.
        "wan.UsageHour": Retention(per="gateway", rows_per=24 * MAX_HISTORY_DAYS, order="hour"),
        "wan.LanHost": Retention(per="gateway", rows_per=4_000, order="seen_at"),
        "wan.BusiestHost": Retention(per="gateway", rows_per=5_000, order="minute"),
        "wan.DeniedConnection": Retention(per="gateway", rows_per=5_000),
        "wan.BlockedName": Retention(per="gateway", rows_per=5_000),
        "wan.ToolRun": Retention(at="created_at", days=1, rows=500),
        "wan.MapEpoch": Retention(per="pair", rows_per=1_000),
        # As long as the hourly link data: a monthly report without its failures would call every link available.
        "wan.Drill": Retention(at="starts_at", days=397),
        "wan.ClassMonth": Retention(at="month", days=397),
        "wan.PeerLoss": Retention(
            at="ended_at", days=397, per="site", rows_per=10_000, only={"ended_at__isnull": False}
        ),
        "wan.MeasuredRate": Retention(at="at", days=32),
        "wan.UplinkOutage": Retention(
            at="ended_at", days=397, per="uplink", rows_per=5_000, only={"ended_at__isnull": False}
        ),
        "wan.FormerLink": Retention(at="left_at", days=397),
        "wan.FailoverEvent": Retention(
            at="detected_at", days=397, per="wan_link", rows_per=5_000, only={"restored_at__isnull": False}
        ),
    },
    config_groups={
        "LAN, DHCP and DNS": ["wan.networks", "wan.dhcp_reservations", "wan.lan_settings"],
        "Firewall and security": [
            "wan.port_forwards",
            "wan.zone_policies",
            "wan.remote_access",
            "wan.people_groups",
        ],
        "WAN and routing": [
            "wan.uplinks",
            "wan.wan_settings",
            "wan.site_pairs",
            "wan.standby_gateways",
            "wan.gateway_routing",
            "wan.bgp_neighbours",
            "wan.static_routes",
            "wan.public_addresses",
            "wan.dynamic_dns",
            "wan.ipsec_peers",
        ],
    },
    config_sections={
        "wan.networks": "apps.wan.lan.portal.config:Networks",
        "wan.uplinks": "apps.wan.uplinks.portal.config:Uplinks",
        "wan.wan_settings": "apps.wan.internet.portal.config:Settings",
        "wan.site_pairs": "apps.wan.pairs.portal.config:SitePairs",
        "wan.standby_gateways": "apps.wan.pairs.portal.config:StandbyGateways",
        "wan.gateway_routing": "apps.wan.routing.portal.config:RoutingSettings",
        "wan.bgp_neighbours": "apps.wan.routing.portal.config:BgpNeighbours",
        "wan.static_routes": "apps.wan.routing.portal.config:StaticRoutes",
        "wan.public_addresses": "apps.wan.lan.portal.config:PublicAddresses",
        "wan.ipsec_peers": "apps.wan.ipsec.portal.config:IpsecPeers",
        "wan.dhcp_reservations": "apps.wan.lan.portal.config:DhcpReservations",
        "wan.port_forwards": "apps.wan.lan.portal.config:PortForwards",
        "wan.dynamic_dns": "apps.wan.dynamic_dns.portal.config:Names",
        "wan.remote_access": "apps.wan.remote.portal.config:Access",
        "wan.people_groups": "apps.wan.remote.portal.config:Groups",
        "wan.zone_policies": "apps.wan.lan.portal.config:ZonePolicies",
        "wan.lan_settings": "apps.wan.lan.portal.config:Settings",
    },
    safe_values={
        "wan.defaults_0_13": SafeValues(
            "wan.site_pairs", "apps.wan.pairs.portal.safe_values:of_pair", audit_action="wan.pair_update"
        )
    },
    config_exempt={
        "wan.Drill": "a failover test runs once",
        "wan.ToolRun": "a tool runs once",
        "wan.RemoteDevice": "a credential: no file or revert may bring a revoked one back",
        "wan.Reservation": "the app or script that made a reservation manages it",
    },
    bounded_tables={
        **dict.fromkeys(
            [
                "wan.Uplink",
                "wan.WanSettings",
                "wan.SitePair",
                "wan.WanLink",
                "wan.VirtualSubnet",
                "wan.Standby",
                "wan.GatewayRouting",
                "wan.BgpNeighbour",
                "wan.IpsecPeer",
                "wan.Reservation",
                "wan.LanNetwork",
                "wan.DhcpReservation",
                "wan.PortForward",
                "wan.PublicAddress",
                "wan.StaticRoute",
                "wan.ZonePolicy",
                "wan.LanSettings",
                "wan.RemoteAccess",
                "wan.RemoteDevice",
                "wan.PeopleGroup",
                "wan.DynamicDns",
            ],
            "users create and delete the rows",
        ),
        **dict.fromkeys(
            [
                "wan.LinkState",
                "wan.TunnelEnd",
                "wan.GatewayHealth",
                "wan.Diagnosis",
                "wan.LinkLatest",
                "wan.HostSubflows",
                "wan.ProxyUse",
                "wan.ClassRates",
                "wan.ReservationReport",
                "wan.LanReport",
                "wan.KeptFirewall",
            ],
            "one row per object, deleted with it",
        ),
        "wan.Shortcut": "at most 32 per branch, deleted when idle",
    },
    # Raw samples: kept for days only, and larger than all other tables together.
    # Captures must not outlive their day in a backup.
    backup_excludes=["wan_linksample*", "wan_trafficbin*", "wan_toolrun"],
    seeds=["apps.wan.pairs.portal.probe_keys:lost_probe_keys_replace"],
    demo_seeds=["apps.wan.seeds:seed_demo"],
    demo=Demo("apps.wan.seeds:demo_setup", traffic_roles=["lab.traffic"]),
    settings={
        "INTERNET_TARGETS": Setting(
            "1.1.1.1,8.8.8.8,9.9.9.9",
            "health check targets of every gateway that has none of its own: one to four addresses, which "
            "it pings through each uplink",
            check="apps.wan.formats.settings:check_targets",
        ),
        "HOST_HISTORY_DAYS": Setting(
            "7",
            f"days for which hosts, their usage and the firewall log are kept, from 1 to {MAX_HISTORY_DAYS}",
            check="apps.wan.formats.settings:check_history_days",
        ),
        "DIRECT_IDLE_S": Setting(
            str(IDLE_S),
            "seconds without traffic after which a direct tunnel between branches is removed, "
            f"from {IDLE_RANGE_S[0]} to {IDLE_RANGE_S[1]}",
            check="apps.wan.formats.direct_spec:check_idle_time",
        ),
        "STANDBY_HOLD_DOWN_S": _standby_time(
            STANDBY_HOLD_DOWN_S,
            "after a takeover or an agent's start in which the active gateway's uplinks do not count",
        ),
        "STANDBY_PREEMPT_S": _standby_time(
            STANDBY_PREEMPT_S, "for which a standby gateway must be healthier before it takes over"
        ),
        "STANDBY_AGENT_TIMEOUT_S": _standby_time(
            STANDBY_AGENT_TIMEOUT_S,
            "without an agent after which a gateway counts as less healthy than its peer",
        ),
    },
    checks=["apps.wan.checks:steps"],
    benchmarks={
        "wan": Benchmark(
            "tests.benchmarks.wan",
            "SD-WAN failover time, lost throughput and link aggregation",
            needs_exact_timers=True,
        ),
        "growth": Benchmark("tests.benchmarks.growth", "Imports at 200 and 2,000 branches"),
        "fleet": Benchmark("tests.benchmarks.fleet.suite", "A portal with thousands of connected branches"),
        "wide": Benchmark("tests.benchmarks.fleet.wide", "Every page, list and command in a large portal"),
        "paint": Benchmark("tests.benchmarks.paint", "Time from a link fault until Chromium shows it"),
    },
)

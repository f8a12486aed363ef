"""Everything that the app wan adds to the portal and to agents."""

from nfvportal.plugins import (
    AgentRole,
    AlarmKind,
    AppManifest,
    Benchmark,
    CsvTable,
    Demo,
    EventType,
    NavItem,
    Periodic,
    Retention,
    Topic,
)

MANIFEST = AppManifest(
    name="wan",
    title="WAN",
    django_app="apps.wan",
    pages="apps.wan.urls",
    api="apps.wan.api.urls",
    navigation=[NavItem("WAN", "/wan/", key="w", by_site=True)],
    first_steps=[NavItem("Add a site", "/wan/sites/add/")],
    shortcuts={"1…9": "go to the card of that link"},
    topics={
        "wan": Topic("apps.wan.selectors:wan_snapshot", by_site=True),
        "wan_pair": Topic("apps.wan.selectors:pair_snapshot", has_key=True, by_site=True),
    },
    api_enums={"WanLinkStateEnum": "apps.wan.events.LINK_STATES"},
    csv_tables={
        "site-pairs": CsvTable(
            "apps.wan.api.serializers:SitePairSerializer",
            "apps.wan.specs:described_pairs",
            save="apps.wan.services.pairs:pair_fields_save",
        )
    },
    roles={
        "wan.gateway": AgentRole(
            "apps.wan.agent.gateway:Gateway",
            spec="apps.wan.specs:gateway_spec",
            summary="apps.wan.specs:gateway_words",
            bulk_spec="apps.wan.specs:gateway_specs",
            samples_task="wan.ingest_gateway_samples",
        ),
        "wan.host": AgentRole(
            "apps.wan.agent.host:Host",
            spec="apps.wan.specs:host_spec",
            summary="apps.wan.specs:host_words",
            samples_task="wan.ingest_host_samples",
        ),
        "lab.traffic": AgentRole(
            "nfvportal.lab.traffic.role:Traffic",
            spec="apps.wan.specs:traffic_spec",
            summary="apps.wan.specs:traffic_words",
            samples_task="wan.ingest_traffic_samples",
            has_mergeable_samples=True,
        ),
    },
    agent_modules=["apps.wan.agent", "apps.wan.engine", "apps.wan.formats"],
    events={
        "wan.link_failed": EventType(
            "Link failed",
            "{link} failed: {device} noticed within {detection_ms} ms, acted after {action_ms} ms more.",
            severity="alarm",
            timeline="warning",
        ),
        "wan.link_restored": EventType(
            "Link works again", "{link} works again, {device} says, after {down_s} s."
        ),
        "wan.all_silent": EventType(
            "Other end silent", "{device} hears nothing on any link of {pair}.", severity="alarm"
        ),
        "wan.hearing_again": EventType(
            "Other end heard again", "{device} hears the other end of {pair} again."
        ),
        "wan.gateway_took_over": EventType("Other gateway took over", "{subject} took over from {former}."),
        "wan.map_changed": EventType(
            "Traffic spread anew", "The traffic of {subject} was spread over its links anew: {reason}."
        ),
    },
    alarms={
        "wan.site_cut_off": AlarmKind(
            "No link between two sites works",
            "critical",
            3,
            30,
            "/wan/pairs/{pair}/",
            impact="lost every link",
        ),
        "wan.link_down": AlarmKind(
            "A link is down",
            "warning",
            30,
            60,
            "/wan/pairs/{pair}/",
            impact="lost a link, traffic takes the others",
        ),
        "wan.link_lossy": AlarmKind(
            "A link loses packets",
            "warning",
            60,
            300,
            "/wan/pairs/{pair}/",
            impact="had a link that lost packets, traffic took the others",
        ),
        "wan.failover_off": AlarmKind(
            "Failover is off",
            "warning",
            20,
            30,
            "/wan/pairs/{pair}/",
            impact="would not survive one more failure",
        ),
        "wan.both_active": AlarmKind(
            "Two gateways claim one site", "critical", 20, 10, "/wan/gateways/{gateway}/"
        ),
        "wan.proxy_off": AlarmKind("The TCP proxy cannot work", "warning", 30, 0, "/wan/pairs/{pair}/"),
        "wan.pair_incomplete": AlarmKind(
            "A site pair cannot be set up", "warning", 30, 0, "/wan/pairs/{pair}/"
        ),
    },
    metrics=["apps.wan.selectors:wan_metrics"],
    reactions={
        "wan.link_failed": ["wan.record_failover"],
        "wan.link_restored": ["wan.record_restore"],
        "wan.gateway.state": ["wan.reconcile_state"],
        "inventory.device_online": ["wan.refresh_agents"],
        "inventory.device_offline": ["wan.refresh_agents"],
        "lab.fault_started": ["wan.refresh_faults"],
        "lab.fault_cleared": ["wan.refresh_faults"],
    },
    schedule=[
        Periodic(
            "wan.reconcile", 10, "control", "compare map and desired states with what the gateways report"
        ),
        Periodic("wan.rollup", 60, "telemetry", "one row per link and minute from the samples"),
        Periodic(
            "wan.partitions", 3600, "telemetry", "make tomorrow's partitions, drop those past retention"
        ),
    ],
    retention={
        "wan.MapEpoch": Retention(per="pair", rows_per=1_000),
        # As long as the hourly link data: a monthly report without its failures would call every link available.
        "wan.Drill": Retention(at="starts_at", days=397),
        "wan.ClassMonth": Retention(at="month", days=397),
        "wan.FormerLink": Retention(at="left_at", days=397),
        "wan.FailoverEvent": Retention(
            at="detected_at", days=397, per="wan_link", rows_per=5_000, only={"restored_at__isnull": False}
        ),
    },
    bounded_tables={
        **dict.fromkeys(
            ["wan.SitePair", "wan.WanLink", "wan.VirtualSubnet", "wan.Standby"],
            "users create and delete the rows",
        ),
        **dict.fromkeys(
            [
                "wan.LinkState",
                "wan.TunnelEnd",
                "wan.LinkLatest",
                "wan.HostSubflows",
                "wan.ProxyUse",
                "wan.ClassRates",
            ],
            "one row per object, deleted with it",
        ),
    },
    # Raw samples: kept for days only, and larger than all other tables together.
    backup_excludes=["wan_linksample*", "wan_trafficbin*"],
    demo_seeds=["apps.wan.seeds:seed_demo"],
    demo=Demo("apps.wan.seeds:demo_setup", traffic_roles=["lab.traffic"]),
    checks=["apps.wan.checks:steps"],
    benchmarks={
        "wan": Benchmark(
            "tests.benchmarks.wan",
            "Failover on topology branch: stall, lost milliseconds, aggregation",
            needs_exact_timers=True,
        ),
        "paint": Benchmark("tests.benchmarks.paint", "From a fault to the change painted in Chromium"),
    },
)

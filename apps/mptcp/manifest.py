"""Everything that the app mptcp adds to the portal and to agents."""

from apps.mptcp.declarations import ACTIONS, EVENTS, QUERIES
from nfvportal.plugins import (
    AgentRole,
    AlarmKind,
    AppManifest,
    Benchmark,
    Demo,
    EventType,
    JobKind,
    KernelNeed,
    NavItem,
    OnStandby,
    Owner,
    Periodic,
    Retention,
    Setting,
    Task,
    Topic,
    UserRole,
)

SENSOR = Owner(["mptcp.sensor"])

TASKS = (
    Task("Add a sensor", "/mptcp/sensors/add/", "new MPTCP multipath monitor", UserRole.ADMIN),
    Task("Add a collector", "/mptcp/collectors/add/", "new MPTCP sFlow IPFIX", UserRole.ADMIN),
    Task("Upload a capture", "/mptcp/upload/", "MPTCP analyse pcap file", UserRole.OPERATOR),
    Task("Block an MPTCP connection", "/mptcp/", "multipath subflows rule", UserRole.OPERATOR),
)

MANIFEST = AppManifest(
    name="mptcp",
    title="MPTCP",
    django_app="apps.mptcp",
    pages="apps.mptcp.urls",
    api="apps.mptcp.api.urls",
    navigation=[
        NavItem(
            "MPTCP",
            "/mptcp/",
            key="m",
            children=[
                NavItem("History", "/mptcp/connections/"),
                NavItem("Block rules", "/mptcp/block-rules/"),
                NavItem("Sensors", "/mptcp/sensors/"),
                NavItem("Collectors", "/mptcp/collectors/"),
                NavItem("Sites", "/mptcp/sites/"),
                NavItem("Captures", "/mptcp/captures/"),
                NavItem("Accuracy", "/mptcp/accuracy/"),
            ],
        )
    ],
    tasks=TASKS,
    first_steps=[NavItem("Add a sensor", "/mptcp/sensors/add/")],
    topics={
        "mptcp": Topic("apps.mptcp.selectors:mptcp_snapshot"),
        "mptcp_connection": Topic("apps.mptcp.selectors:connection_snapshot", has_key=True),
    },
    api_enums={
        "ConnectionStateEnum": "apps.mptcp.models.ConnectionState.values",
        "CaptureStateEnum": "apps.mptcp.models.CaptureState.values",
        "SubflowStateEnum": "apps.mptcp.models.SUBFLOW_STATES",
        "EvidenceKindEnum": "apps.mptcp.models.EVIDENCE_KINDS",
        "ChangeKindEnum": "apps.mptcp.models.CHANGE_KINDS",
    },
    uploads={"/api/v1/mptcp/captures/": "MAX_CAPTURE_BYTES"},
    tile="apps.mptcp.overview:tile",
    explain_roles=["mptcp.enforcer"],
    explain_steps="apps.mptcp.explain:steps",
    site_sections=("apps.mptcp.overview:site_connections",),
    site_removal=["apps.mptcp.services.site_removal:removal_steps"],
    search={
        "MPTCP connections": "apps.mptcp.overview:search_connections",
        "Captures": "apps.mptcp.overview:search_captures",
    },
    roles={
        "mptcp.sensor": AgentRole(
            "apps.mptcp.agent.sensor:Sensor",
            spec="apps.mptcp.specs:sensor_spec",
            summary="apps.mptcp.specs:sensor_words",
            description="Samples the TCP packets on one interface and sends their header fields to the portal.",
            requires="numba and NumPy.",
            pypi_packages={"numba": "0.61", "numpy": "2.2"},
            samples_task="mptcp.ingest_samples",
            samples_owner={},
            standby=OnStandby(),
        ),
        "mptcp.collector": AgentRole(
            "apps.mptcp.agent.collector:Collector",
            spec="apps.mptcp.specs:collector_spec",
            summary="apps.mptcp.specs:collector_words",
            description="Receives sFlow and IPFIX packet samples from routers and switches.",
            requires="numba and NumPy.",
            pypi_packages={"numba": "0.61", "numpy": "2.2"},
            samples_task="mptcp.ingest_samples",
            samples_owner={},
        ),
        "mptcp.enforcer": AgentRole(
            "apps.mptcp.agent.enforcer:Enforcer",
            spec="apps.mptcp.specs:enforcer_spec",
            summary="apps.mptcp.specs:enforcer_words",
            description="Drops the packets of blocked connections. The traffic must be routed through the device.",
            requires="`nftables`.",
            standby=OnStandby(),
        ),
        "mptcp.traffic": AgentRole(
            "nfvportal.lab.traffic.role:Traffic",
            spec="apps.mptcp.specs:traffic_spec",
            summary="apps.mptcp.specs:traffic_words",
            description="Sends or receives one MPTCP connection when no other app generates traffic.",
            requires="Demo only.",
        ),
    },
    kernel_needs={
        "mptcp.sensor": KernelNeed("An MPTCP sensor", ["packet_sockets"]),
        "mptcp.enforcer": KernelNeed("Blocking", ["nftables"]),
    },
    agent_modules=["apps.mptcp.agent", "apps.mptcp.declarations", "apps.mptcp.engine", "apps.mptcp.formats"],
    kernels=["apps.mptcp.engine.warming"],
    events={
        **EVENTS,
        "mptcp.enforcer_failed": EventType(
            "Block rules not enforced",
            "{device} cannot block connections: {error}.",
            owner=Owner(["mptcp.enforcer"]),
        ),
        "mptcp.sensor_failed": EventType(
            "Sensor failed", "{device} cannot sample {interface}: {reason}.", owner=SENSOR
        ),
        "mptcp.sensor_recovered": EventType(
            "Sensor recovered", "{device} resumed sampling {interface}.", owner=SENSOR
        ),
    },
    queries=QUERIES,
    actions=ACTIONS,
    alarms={
        # Nothing reports the end of an attack: it is over when it has not been seen for a while.
        "mptcp.join_flood": AlarmKind(
            "MP_JOIN flood",
            "warning",
            0,
            0,
            "/mptcp/connections/{connection}/",
            silence_s=600,
            description="256 MP_JOINs were observed within 10 s, between two hosts or with one token. "
            "Block the connection or the source host.",
        ),
        "mptcp.key_change": AlarmKind(
            "MPTCP key mismatch",
            "warning",
            0,
            0,
            "/mptcp/connections/{connection}/",
            silence_s=3600,
            description="An MP_CAPABLE or MP_FASTCLOSE option carries a key that differs from the handshake. "
            "Check its source: it may be an attempt to reset or hijack the connection.",
        ),
        "mptcp.duplicate_add_addr": AlarmKind(
            "Conflicting ADD_ADDR options",
            "warning",
            0,
            0,
            "/mptcp/connections/{connection}/",
            is_raised=False,
        ),
        "mptcp.false_merge_suspected": AlarmKind(
            "Suspected false subflow match",
            "warning",
            0,
            0,
            "/mptcp/connections/{connection}/",
            is_raised=False,
        ),
        "mptcp.records_lost": AlarmKind(
            "MPTCP records dropped",
            "warning",
            300,
            60,
            "/mptcp/",
            silence_s=30,
            description="A site's backlog of 2,000 record batches is full, so connections may be missed. "
            "Lower the sampling rate or add CPU cores.",
        ),
    },
    bulk_reactions={"mptcp.announce_alarm": "apps.mptcp.services.announcements:announce_alarm_events"},
    reactions={"alarms.opened": ["mptcp.announce_alarm"], "alarms.closed": ["mptcp.announce_alarm"]},
    schedule=[
        Periodic(
            "mptcp.sweep",
            2,
            "engine",
            "resume interrupted association; advance time in idle domains",
            when="apps.mptcp.tasks:sweep_work",
        ),
        Periodic(
            "mptcp.deliver", 5, "notices", "retry webhooks that failed", when="apps.mptcp.tasks:deliver_work"
        ),
        Periodic(
            "mptcp.expire",
            5,
            "control",
            "end expired block rules; add new subflows to the others",
            when="apps.mptcp.tasks:expire_work",
        ),
        Periodic(
            "mptcp.retention",
            3600,
            "telemetry",
            "delete old capture files and connections",
        ),
    ],
    jobs={
        "mptcp.accuracy": JobKind("apps.mptcp.services.accuracy_job:run", "Measure sampling accuracy"),
        "mptcp.capture": JobKind("apps.mptcp.services.capture_job:run", "Analyse a capture"),
    },
    retention={
        "mptcp.ChangeLog": Retention(at="created_at", days=7, rows=1_000_000),
        "mptcp.Verdict": Retention(
            at="ended_at", days=30, rows=100_000, only={"connection": None, "ended_at__isnull": False}
        ),
    },
    config_sections={
        "mptcp.sensors": "apps.mptcp.config:Sensors",
        "mptcp.collectors": "apps.mptcp.config:Collectors",
        "mptcp.subscriptions": "apps.mptcp.config:Subscriptions",
    },
    config_exempt={
        "mptcp.Capture": "a capture is uploaded data",
        "mptcp.Verdict": "a block rule applies to one connection and expires",
    },
    bounded_tables={
        **dict.fromkeys(["mptcp.Capture", "mptcp.Subscription"], "users create and delete the rows"),
        **dict.fromkeys(
            ["mptcp.AssociationDomain", "mptcp.Observer", "mptcp.Sensor", "mptcp.Collector"],
            "one row per object, deleted with it",
        ),
        "mptcp.Connection": "the task mptcp.retention; blocked connections stay",
        "mptcp.Subflow": "deleted with its connection",
        "mptcp.Evidence": "deleted with its connection",
    },
    seeds=["apps.mptcp.services.captures:captures_share"],
    demo_seeds=["apps.mptcp.seeds:seed_demo"],
    demo=Demo("apps.mptcp.seeds:demo_setup", traffic_roles=["lab.traffic", "mptcp.traffic"]),
    settings={
        "MAX_CAPTURE_BYTES": Setting(2 * 1024**3, "maximum size of an uploaded capture file, in bytes"),
        "BLOCKS_PER_DEVICE": Setting(
            64, "maximum number of active network-wide block rules that one device causes"
        ),
        "BLOCK_ANYWHERE_DEVICES": Setting(
            "", "devices, separated by commas, that may have other sites' connections blocked"
        ),
    },
    checks=["apps.mptcp.checks:steps"],
    benchmarks={
        "mptcp": Benchmark(
            "tests.benchmarks.mptcp",
            "Subflow association on real traffic, sampled and partial, compared with tshark",
        )
    },
)

"""Everything that the app mptcp adds to the portal and to agents."""

from nfvportal.plugins import (
    AgentRole,
    AlarmKind,
    AppManifest,
    Benchmark,
    Demo,
    EventType,
    JobKind,
    NavItem,
    Periodic,
    Retention,
    Setting,
    Topic,
)

MANIFEST = AppManifest(
    name="mptcp",
    title="MPTCP",
    django_app="apps.mptcp",
    pages="apps.mptcp.urls",
    api="apps.mptcp.api.urls",
    navigation=[NavItem("MPTCP", "/mptcp/", key="m")],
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
    roles={
        "mptcp.sensor": AgentRole(
            "apps.mptcp.agent.sensor:Sensor",
            spec="apps.mptcp.specs:sensor_spec",
            summary="apps.mptcp.specs:sensor_words",
            samples_task="mptcp.ingest_samples",
        ),
        "mptcp.collector": AgentRole(
            "apps.mptcp.agent.collector:Collector",
            spec="apps.mptcp.specs:collector_spec",
            summary="apps.mptcp.specs:collector_words",
            samples_task="mptcp.ingest_samples",
        ),
        "mptcp.enforcer": AgentRole(
            "apps.mptcp.agent.enforcer:Enforcer",
            spec="apps.mptcp.specs:enforcer_spec",
            summary="apps.mptcp.specs:enforcer_words",
        ),
        "mptcp.traffic": AgentRole(
            "nfvportal.lab.traffic.role:Traffic",
            spec="apps.mptcp.specs:traffic_spec",
            summary="apps.mptcp.specs:traffic_words",
        ),
    },
    agent_modules=["apps.mptcp.agent", "apps.mptcp.engine", "apps.mptcp.formats"],
    kernels=["apps.mptcp.engine.warming"],
    events={
        "mptcp.verdict_create": EventType("Connection blocked", "{by} had {subject} blocked: {reason}."),
        "mptcp.verdict_undo": EventType(
            "Connection no longer blocked", "{subject} is blocked no more: {reason}."
        ),
        "mptcp.enforcer_failed": EventType("Blocking fails", "{device} cannot block connections: {error}."),
        "mptcp.sensor_failed": EventType("Sensor failed", "{device} cannot sample {interface}: {reason}."),
        "mptcp.sensor_recovered": EventType("Sensor works again", "{device} samples {interface} again."),
    },
    alarms={
        # Nothing reports the end of an attack: it is over when it has not been seen for a while.
        "mptcp.join_flood": AlarmKind(
            "Too many subflows want to join",
            "warning",
            0,
            0,
            "/mptcp/connections/{connection}/",
            silence_s=600,
        ),
        "mptcp.key_change": AlarmKind(
            "A connection is used with a wrong key",
            "warning",
            0,
            0,
            "/mptcp/connections/{connection}/",
            silence_s=3600,
        ),
        # The next two are no longer raised; declared so that alarms migrated from earlier versions stay visible.
        "mptcp.duplicate_add_addr": AlarmKind(
            "An address is announced twice", "warning", 0, 0, "/mptcp/connections/{connection}/"
        ),
        "mptcp.false_merge_suspected": AlarmKind(
            "Subflows may be wrongly associated", "warning", 0, 0, "/mptcp/connections/{connection}/"
        ),
        "mptcp.records_lost": AlarmKind(
            "Records of sensors are lost", "warning", 300, 60, "/mptcp/", silence_s=30
        ),
    },
    reactions={"alarms.opened": ["mptcp.announce_alarm"], "alarms.closed": ["mptcp.announce_alarm"]},
    schedule=[
        Periodic("mptcp.sweep", 2, "engine", "resume interrupted association; advance time in idle domains"),
        Periodic("mptcp.deliver", 5, "notices", "retry webhooks that failed"),
        Periodic("mptcp.expire", 5, "control", "end block rules that have expired"),
        Periodic(
            "mptcp.retention",
            3600,
            "telemetry",
            "keep captures and history of connections within their limits",
        ),
    ],
    jobs={
        "mptcp.accuracy": JobKind("apps.mptcp.services.accuracy_job:run", "Accuracy on a capture"),
        "mptcp.capture": JobKind("apps.mptcp.services.capture_job:run", "Reading of a capture"),
    },
    retention={"mptcp.ChangeLog": Retention(at="created_at", days=7, rows=1_000_000)},
    bounded_tables={
        **dict.fromkeys(
            ["mptcp.Capture", "mptcp.Subscription", "mptcp.Verdict"], "users create and delete the rows"
        ),
        **dict.fromkeys(
            ["mptcp.AssociationDomain", "mptcp.Observer", "mptcp.Sensor", "mptcp.Collector"],
            "one row per object, deleted with it",
        ),
        "mptcp.Connection": "the task mptcp.retention; blocked connections stay",
        "mptcp.Subflow": "deleted with its connection",
        "mptcp.Evidence": "deleted with its connection",
    },
    demo_seeds=["apps.mptcp.seeds:seed_demo"],
    demo=Demo("apps.mptcp.seeds:demo_setup", traffic_roles=["lab.traffic", "mptcp.traffic"]),
    settings={"MAX_CAPTURE_BYTES": Setting(2 * 1024**3, "the largest capture file that can be uploaded")},
    commands={"associate": "apps.mptcp.formats.command_line:main"},
    checks=["apps.mptcp.checks:steps"],
    benchmarks={
        "mptcp": Benchmark(
            "tests.benchmarks.mptcp",
            "Subflows associated on real traffic, sampled and partial, beside tshark",
        )
    },
)

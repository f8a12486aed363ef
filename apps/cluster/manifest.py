"""Everything that the app cluster adds to the portal and to agents."""

from nfvportal.plugins import (
    AgentRole,
    AlarmKind,
    AppManifest,
    Benchmark,
    EventType,
    JobKind,
    NavItem,
    Periodic,
    Topic,
)

MANIFEST = AppManifest(
    name="cluster",
    title="Cluster",
    django_app="apps.cluster",
    pages="apps.cluster.urls",
    api="apps.cluster.api.urls",
    api_enums={"ClusterRepairActionEnum": "apps.cluster.api.serializers.REPAIR_ACTIONS"},
    navigation=[NavItem("Cluster", "/cluster/", key="r")],
    topics={"clusters": Topic("apps.cluster.selectors:clusters_snapshot")},
    roles={
        "cluster.member": AgentRole(
            "apps.cluster.agent.member:Member",
            spec="apps.cluster.specs:member_spec",
            summary="apps.cluster.specs:member_words",
            samples_task="cluster.ingest_member_samples",
            has_urgent_samples=True,
        ),
        "cluster.switch": AgentRole(
            "apps.cluster.agent.switch:Switch",
            spec="apps.cluster.specs:switch_spec",
            summary="apps.cluster.specs:switch_words",
        ),
    },
    agent_modules=["apps.cluster.agent", "apps.cluster.engine", "apps.cluster.formats"],
    events={
        "cluster.link_avoided": EventType(
            "Control link bypassed", "{device} reroutes around {link}, which {why}.", severity="warning"
        ),
        "cluster.link_readmitted": EventType("Control link restored", "{device} uses {link} again."),
    },
    alarms={
        "cluster.no_leader": AlarmKind("Cluster has no leader", "critical", 10, 10, "/cluster/{cluster}/"),
        "cluster.clients_refused": AlarmKind(
            "Cluster fails client requests", "warning", 10, 30, "/cluster/{cluster}/"
        ),
        "cluster.silent": AlarmKind("Cluster unreachable", "critical", 30, 10, "/cluster/{cluster}/"),
        "cluster.member_silent": AlarmKind(
            "Cluster member unreachable", "warning", 30, 30, "/cluster/{cluster}/"
        ),
    },
    reactions={
        "lab.fault_started": ["cluster.refresh_faults"],
        "lab.fault_cleared": ["cluster.refresh_faults"],
    },
    schedule=[Periodic("cluster.read", 5, "telemetry", "poll the status of cluster members")],
    jobs={"cluster.gameday": JobKind("apps.cluster.services.gamedays:run", "Game day")},
    bounded_tables={
        **dict.fromkeys(["cluster.Cluster"], "users create and delete the rows"),
        **dict.fromkeys(
            ["cluster.ClusterMember", "cluster.MemberReport", "cluster.Protection"],
            "one row per object, deleted with it",
        ),
    },
    demo_seeds=["apps.cluster.seeds:seed_demo"],
    checks=["apps.cluster.checks:steps"],
    benchmarks={
        "cluster": Benchmark(
            "tests.benchmarks.cluster",
            "Diagnosis and repair times on a real etcd cluster; Raft and route verification",
        )
    },
)

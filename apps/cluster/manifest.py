"""Everything that the app cluster adds to the portal and to agents."""

from apps.cluster import declarations
from nfvportal.plugins import (
    PORTAL,
    AgentRole,
    AlarmKind,
    AppManifest,
    Benchmark,
    EventType,
    JobKind,
    KernelNeed,
    NavItem,
    Owner,
    Periodic,
    Task,
    Topic,
    UserRole,
)

PAGE = "/cluster/{cluster}/"
SWITCH = Owner(["cluster.switch"], {"link": "apps.cluster.selectors.ownership:own_links"})
OWN_CLUSTERS = {"cluster": "apps.cluster.selectors.ownership:own_clusters"}
MEMBER = Owner(["cluster.member"], OWN_CLUSTERS)

TASKS = (
    Task(
        "Monitor a cluster",
        "/cluster/add/",
        "add new etcd OVSDB OVN OpenDaylight ONOS Raft controller",
        UserRole.ADMIN,
    ),
    Task("Deploy a cluster", "/cluster/deploy/", "create new etcd Raft store", UserRole.ADMIN),
    Task(
        "Diagnose a network partition",
        "/cluster/",
        "cluster leader quorum members cut relay repair split brain",
    ),
    Task("Protect a cluster's routes", "/cluster/", "fast failover control network", UserRole.OPERATOR),
)

MANIFEST = AppManifest(
    name="cluster",
    title="Cluster",
    django_app="apps.cluster",
    pages="apps.cluster.urls",
    api="apps.cluster.api.urls",
    api_enums={
        "ClusterEvidenceSourceEnum": "apps.cluster.api.serializers.EVIDENCE_SOURCES",
        "ClusterRepairActionEnum": "apps.cluster.api.serializers.REPAIR_ACTIONS",
    },
    navigation=[NavItem("Cluster", "/cluster/", key="r")],
    tasks=TASKS,
    first_steps=[NavItem("Add a cluster", "/cluster/add/")],
    tile="apps.cluster.overview:tile",
    explain_roles=["cluster.switch"],
    explain_steps="apps.cluster.explain:steps",
    alarm_sites="apps.cluster.overview:alarm_sites",
    site_sections=["apps.cluster.overview:site_clusters"],
    site_removal=["apps.cluster.services.site_removal:removal_steps"],
    search={"Clusters": "apps.cluster.overview:search_clusters"},
    topics={"clusters": Topic("apps.cluster.selectors:clusters_snapshot")},
    roles={
        "cluster.member": AgentRole(
            "apps.cluster.agent.member:Member",
            spec="apps.cluster.specs:member_spec",
            summary="apps.cluster.specs:member_words",
            samples_task="cluster.ingest_member_samples",
            samples_owner=OWN_CLUSTERS,
            has_urgent_samples=True,
            description="Polls the cluster member on this host, probes the paths to the other members, "
            "and relays their traffic as a repair.",
            requires="An interface with the member's IPv4 address. VXLAN and `iproute2` for relays.",
        ),
        "cluster.server": AgentRole(
            "apps.cluster.agent.server.role:Server",
            spec="apps.cluster.specs.deployments:server_spec",
            summary="apps.cluster.specs.deployments:server_summary",
            samples_task="cluster.ingest_server_samples",
            samples_owner={"token": "apps.cluster.selectors.ownership:own_deployments"},
            programs={"etcd": "etcd-server", "etcdctl": "etcd-client"},
            keeps_data=True,
            description="Runs and supervises the members of clusters that the portal deploys.",
            requires="`etcd-server` and `etcd-client` 3.4 or newer for the backend etcd, and a fixed IPv4 address.",
        ),
        "cluster.p4": AgentRole(
            "apps.cluster.agent.switches.p4_role:P4Switch",
            spec="apps.cluster.specs.p4:p4_spec",
            summary="apps.cluster.specs.p4:p4_summary",
            samples_task="cluster.ingest_p4_samples",
            samples_owner={"token": "apps.cluster.selectors.ownership:assisted_deployments"},
            description="Runs a BMv2 switch that forwards frames between its ports and assists Raft clusters.",
            requires="`p4c`, `simple_switch` and `simple_switch_CLI` on `PATH`, and `nftables`.",
        ),
        "cluster.switch": AgentRole(
            "apps.cluster.agent.switches.role:Switch",
            spec="apps.cluster.specs:switch_spec",
            summary="apps.cluster.specs:switch_words",
            samples_task="cluster.ingest_switch_samples",
            samples_owner=OWN_CLUSTERS,
            description="Installs fast-failover routes between cluster members, bypasses failed links, "
            "and finds detours with its neighbours.",
            requires="A Linux router with policy routing. Its neighbours must reply to ICMP echo requests "
            "and accept UDP 4797.",
        ),
    },
    kernel_needs={"cluster.p4": KernelNeed("A P4 switch", ["packet_sockets", "nftables"])},
    agent_modules=[
        "apps.cluster.agent",
        "apps.cluster.declarations",
        "apps.cluster.engine",
        "apps.cluster.formats",
    ],
    queries=declarations.QUERIES,
    store_backends={"raft": "apps.cluster.agent.raft.backend:RaftBackend"},
    store_connection="apps.cluster.selectors.stores:nf_connection",
    rules=declarations.RULES,
    events={
        **declarations.EVENTS,
        "cluster.link_avoided": EventType(
            "Control link bypassed",
            "{device} reroutes around {link}, which {why}.",
            severity="warning",
            owner=SWITCH,
        ),
        "cluster.link_readmitted": EventType(
            "Control link restored", "{device} uses {link} again.", owner=SWITCH
        ),
        "cluster.detour_started": EventType(
            "Cluster link relayed",
            "{device} has lost the direct path to {peer}, and relays through {hub}.",
            severity="warning",
            owner=MEMBER,
        ),
        "cluster.detour_ended": EventType(
            "Cluster link no longer relayed", "{device} sends directly to {peer} again.", owner=MEMBER
        ),
        "cluster.protection_failed": EventType(
            "Route protection failed",
            "The configured route protection of {subject} was not applied: {error}.",
            owner=PORTAL,
        ),
    },
    alarms={
        "cluster.no_leader": AlarmKind(
            "Cluster has no leader",
            "critical",
            10,
            10,
            PAGE,
            description="Members respond, but no leader has a quorum. The cluster's page shows the cause and repairs.",
        ),
        "cluster.split_brain": AlarmKind(
            "Cluster has a split brain",
            "critical",
            10,
            10,
            PAGE,
            description="A server of another cluster responds at a member's address, usually after the member lost its "
            "data. Its clients read and write other data.",
        ),
        "cluster.partial_partition": AlarmKind(
            "Cluster is partly partitioned",
            "critical",
            5,
            30,
            PAGE,
            description="A link between two members of OpenDaylight or Atomix is cut. OpenDaylight restarts them "
            "repeatedly, and Atomix stalls writes. Restore the link, or start a relay on the cluster's page.",
        ),
        "cluster.link_relayed": AlarmKind(
            "Cluster link is relayed",
            "warning",
            5,
            10,
            PAGE,
            description="Traffic between two members goes through a third, because their direct path failed or "
            "dropped large packets. Repair the link. Then remove the relay on the cluster's page, unless it is a "
            "prepared one.",
        ),
        "cluster.writes_failing": AlarmKind(
            "Cluster accepts no writes",
            "critical",
            10,
            10,
            PAGE,
            description="There is a leader, but writes fail on every responding member: the database is full or "
            "corrupt, or replication has stalled. The cluster's page shows the cause.",
        ),
        "cluster.clients_refused": AlarmKind(
            "Cluster fails client requests",
            "warning",
            10,
            30,
            PAGE,
            description="A member is cut off from the leader, elections repeat, or writes fail on some members. "
            "The cluster's page shows the cause and repairs.",
        ),
        "cluster.fallback_blocked": AlarmKind(
            "Fallback routing blocked",
            "warning",
            30,
            10,
            PAGE,
            flaps=0,
            silence_s=30,
            description="Neighbouring switches cannot exchange routing messages on a working link. Allow UDP 4797.",
        ),
        "cluster.p4_failed": AlarmKind(
            "P4 switch failed",
            "critical",
            10,
            10,
            PAGE,
            description="The cluster's P4 switch does not work, so its members may be cut off.",
        ),
        "cluster.snapshots_failing": AlarmKind(
            "Cluster snapshots failing",
            "warning",
            120,
            30,
            PAGE,
            description="A member of a deployed cluster cannot take snapshots, or lacks the tool to restore them.",
        ),
        "cluster.silent": AlarmKind(
            "Cluster unreachable",
            "critical",
            30,
            10,
            PAGE,
            description="No member responds to the portal or to an agent. Check endpoints, credentials and firewalls.",
        ),
        "cluster.member_silent": AlarmKind(
            "Cluster member unreachable",
            "warning",
            30,
            30,
            PAGE,
            description="One member does not respond while others do. Check its process and its host.",
        ),
    },
    reactions={
        "lab.fault_started": ["cluster.refresh_faults"],
        "lab.fault_cleared": ["cluster.refresh_faults"],
    },
    schedule=[
        Periodic(
            "cluster.read",
            5,
            "telemetry",
            "poll the status of cluster members",
            when="apps.cluster.tasks:read_work",
        )
    ],
    jobs={"cluster.gameday": JobKind("apps.cluster.services.gamedays:run", "Game day")},
    config_sections={
        "cluster.clusters": "apps.cluster.config:Clusters",
        "cluster.deployments": "apps.cluster.config.deployments:Deployments",
        "cluster.clients": "apps.cluster.config.deployments:Clients",
        "cluster.route_protections": "apps.cluster.config:RouteProtections",
    },
    bounded_tables={
        **dict.fromkeys(
            ["cluster.Cluster", "cluster.Deployment", "cluster.DeploymentMember", "cluster.DeploymentClient"],
            "users create and delete the rows",
        ),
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

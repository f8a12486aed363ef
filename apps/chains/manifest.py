"""Everything that the app chains adds to the portal and to agents."""

from apps.chains import declarations
from apps.chains.declarations import managed, owners
from apps.chains.declarations.alarms import ALARMS
from apps.chains.declarations.site_page import SITE_PARTS
from apps.chains.declarations.user_tasks import TASKS
from nfvportal.plugins import (
    FLOW,
    PORTAL,
    AgentRole,
    AppManifest,
    Benchmark,
    Demo,
    EventType,
    Field,
    JobKind,
    KernelNeed,
    NavItem,
    OnStandby,
    Periodic,
    Retention,
    SafeValues,
    Setting,
    Topic,
    UserRole,
)

_CONNECTION = {
    "chain": Field("string", "Name of the chain."),
    "nf": Field("string", "Name of the NF in the chain."),
    "subflows": Field(
        "object", "The flow, or all subflows if the NF is MPTCP-aware.", fields=FLOW, is_list=True
    ),
    "tokens": Field("integer", "MPTCP tokens of the connection, if the NF is MPTCP-aware.", is_list=True),
}

_NF = {
    "chain": Field("string", "Name of the chain."),
    "nf": Field("string", "Name of the NF in the chain."),
    "nf_type": Field("string", "Its type."),
}


def _on_standby(spec: str) -> OnStandby:
    return OnStandby(
        spec=f"apps.chains.specs:{spec}",
        applies="apps.chains.standby:applies",
        effects="apps.chains.standby:effects",
        after_takeover="apps.chains.standby:peers_mark",
    )


MANIFEST = AppManifest(
    name="chains",
    title="Chains",
    django_app="apps.chains",
    pages="apps.chains.urls",
    api="apps.chains.api.urls",
    navigation=[
        NavItem(
            "Chains",
            "/chains/",
            key="c",
            children=[
                NavItem("Chain devices", "/chains/fabric/devices/"),
                NavItem("Appliances", "/chains/appliances/all/"),
                NavItem("Placement", "/chains/placement/"),
                NavItem("NF types", "/chains/catalogue/"),
                NavItem("Rule sets", "/chains/suricata/rule-sets/"),
            ],
        )
    ],
    tasks=TASKS,
    first_steps=[
        NavItem("Add an attachment point", "/chains/classifiers/add/"),
        NavItem("Add a chain server", "/chains/servers/add/"),
    ],
    tile="apps.chains.overview:tile",
    explain_roles=["chains.classifier"],
    explain_inspection="apps.chains.explain:inspection",
    alarm_sites="apps.chains.selectors.attachments:alarm_sites",
    site_sections=("apps.chains.overview:site_chains", "apps.chains.overview:site_skipped_networks"),
    site_parts=SITE_PARTS,
    group_uses="apps.chains.selectors.groups:group_uses",
    list_uses="apps.chains.selectors.web_filters:list_uses",
    name_filters="apps.chains.selectors.web_filters:name_filters",
    allow_website="/chains/tasks/unblock-websites/",
    site_drops="apps.chains.selectors.drops:site_drops",
    site_history="apps.chains.selectors.timeline:site_history",
    host_panels="apps.chains.selectors.timeline:host_panels",
    site_removal=["apps.chains.services.site_removal:removal_steps"],
    search={
        "Chains": "apps.chains.overview:search_chains",
        "NF types": "apps.chains.overview:search_nf_types",
    },
    shortcuts={
        "Ctrl+Z Ctrl+Shift+Z": "undo and redo an edit",
        "Ctrl+S": "save the chain",
        "Alt+← Alt+→ Delete": "move or remove the selected network function",
    },
    topics={
        "chains": Topic("apps.chains.selectors:chains_snapshot"),
        "chain": Topic("apps.chains.selectors:chain_snapshot", has_key=True),
    },
    api_enums={
        "ChainStatusEnum": "apps.chains.events.CHAIN_STATUSES",
        "PlanKindEnum": "apps.chains.events.PLAN_KINDS",
        "PlacementKindEnum": "apps.chains.events.PLACEMENT_KINDS",
        "DeploymentStatusEnum": "apps.chains.models.DeploymentStatus.values",
        "PacketFieldEnum": "apps.chains.events.PACKET_FIELDS",
    },
    roles={
        "chains.classifier": AgentRole(
            "apps.chains.agent.classifier.role:Classifier",
            spec="apps.chains.specs:classifier_spec",
            summary="apps.chains.spec_words:classifier_words",
            description="Forwards traffic between two interfaces and sends matching packets through chains.",
            requires="numba; the interfaces of its attachment point; one named `fabric` for separate servers.",
            python_packages={"numba": "python3-numba"},
            pypi_packages={"numba": "0.61"},
            samples_task="chains.ingest_classifier_samples",
            samples_owner=owners.PATH,
            has_mergeable_samples=True,
            kernels="apps.chains.agent.fast.warming",
            standby=_on_standby("classifier_spec"),
        ),
        "chains.server": AgentRole(
            "apps.chains.agent.server.role:Server",
            spec="apps.chains.specs:server_spec",
            summary="apps.chains.spec_words:server_words",
            description="Runs the network functions of service chains.",
            requires="numba; `nft` or `ngrep` for those NF types; an interface `fabric` to a separate classifier.",
            python_packages={"numba": "python3-numba"},
            pypi_packages={"numba": "0.61", "hyperscan": "0.9"},
            samples_task="chains.ingest_server_samples",
            samples_owner=owners.PATH,
            has_mergeable_samples=True,
            kernels="apps.chains.agent.fast.warming",
            standby=_on_standby("server_spec"),
        ),
        "chains.suricata": AgentRole(
            "apps.chains.agent.suricata:SuricataPackage",
            spec="apps.chains.specs:suricata_spec",
            description="Installs Suricata on a chain server. Optional: you can install it yourself.",
            requires="A distribution with Suricata 7 or 8, such as Debian 13.",
            programs={"suricata": "suricata"},
            standby=OnStandby(applies="apps.chains.standby:applies"),
        ),
        "chains.switch": AgentRole(
            "apps.chains.agent.switch.role:Switch",
            spec="apps.chains.specs:switch_spec",
            summary="apps.chains.spec_words:switch_words",
            description="Replicates frames on the fabric for parallel branches that run on several servers. Optional.",
            requires="A Linux bridge (Linux 5.11 or newer for multicast groups) or Open vSwitch.",
        ),
        "chains.traffic": AgentRole(
            "apps.chains.agent.traffic:Traffic",
            spec="apps.chains.specs:traffic_spec",
            summary="apps.chains.spec_words:traffic_words",
            description="Sends or receives the demo's chain traffic.",
            requires="Demo only.",
        ),
    },
    kernel_needs={
        "chains.classifier": KernelNeed("An attachment point", ["packet_sockets"]),
        "chains.server": KernelNeed("A chain server", ["packet_sockets"]),
        "chains.diversion": KernelNeed(
            "A routed or fail-open attachment point", ["veth", "ingress_hook", "egress_hook"]
        ),
        "chains.offload": KernelNeed("Flow offload", ["tc_bpf"]),
    },
    inspected_ports="apps.chains.coverage:inspected_ports",
    port_uses="apps.chains.coverage:port_uses",
    hidden_sources="apps.chains.selectors.hidden_sources:hidden_sources",
    site_networks="apps.chains.selectors.ownership:site_networks",
    agent_modules=[
        "apps.chains.agent",
        "apps.chains.declarations",
        "apps.chains.engine",
        "apps.chains.formats",
    ],
    kernels=["apps.chains.agent.fast.warming"],
    queries=declarations.QUERIES | managed.QUERIES,
    actions=declarations.ACTIONS | managed.ACTIONS,
    rules=declarations.RULES,
    events={
        **declarations.EVENTS,
        **managed.EVENTS,
        "chains.plan_ready": EventType("Chain planned", "A plan for chain {subject} is ready.", owner=PORTAL),
        "chains.plan_refused": EventType(
            "Chain cannot be planned", "Chain {subject} has no feasible plan: {witness}", owner=PORTAL
        ),
        "chains.plan_proposed": EventType(
            "Better plan proposed",
            "A better plan for chain {subject} is ready to apply: {reason}.",
            owner=PORTAL,
        ),
        "chains.placement_ready": EventType(
            "Placement ready",
            "A placement is ready: {admitted} chains admitted, {refused} rejected.",
            owner=PORTAL,
        ),
        "chains.deployment_live": EventType(
            "Chain live", "The new plan of chain {subject} is live.", owner=PORTAL
        ),
        "chains.deployment_failed": EventType(
            "Chain deployment failed", "Chain {subject} could not be deployed: {error}.", owner=PORTAL
        ),
        "chains.deployment_removed": EventType(
            "Chain undeployed", "Chain {subject} was removed from its devices.", owner=PORTAL
        ),
        "chains.failed_over": EventType(
            "Chain failed over",
            "Chain {subject} failed over. {message}",
            severity="warning",
            data={
                "chain": Field("string", "Name of the chain."),
                "message": Field("string", "The other fields as text."),
                "lost_servers": Field("string", "The servers that were lost.", is_list=True),
                "is_fabric_fault": Field("boolean", "Whether they still reported, but received no packets."),
                "servers": Field("string", "The servers that now run the chain.", is_list=True),
                "lost_state": Field("string", "Each NF that lost state, and which state.", is_list=True),
            },
            owner=PORTAL,
        ),
        "chains.epoch_active": EventType(
            "Classifier switched",
            "{device} switched a chain to its new plan after {waited_ms} ms; {lost} packets were lost.",
            owner=owners.CLASSIFIER,
        ),
        "chains.undeclared_write": EventType(
            "Undeclared write",
            "A network function on {device} changed {field}, which its action profile does not declare.",
            severity="alarm",
            owner=owners.WRITE,
        ),
        "chains.nf_restarted": EventType(
            "Network function restarted",
            "{instance} on {device} was restarted: {reason}; {lost} packets were lost.",
            severity="warning",
            owner=owners.NF,
        ),
        "chains.nf_alert": EventType(
            "NF alert",
            "{instance} on {device}: signature {signature} matched {flow}; the packet was {action}.",
            severity="warning",
            data={
                **_CONNECTION,
                "signature": Field("string", "Name of the rule that matched."),
                "rule_id": Field("string", "ID of the rule, such as Suricata's sid; may be empty."),
                "severity": Field("string", "Severity of the rule.", choices=("low", "medium", "high")),
                "proto": Field("string", "Name of the IP protocol, such as tcp, or its number."),
                "src": FLOW["src"],
                "dst": FLOW["dst"],
                "src_port": Field("integer", "Source port.", is_optional=True),
                "dst_port": Field("integer", "Destination port.", is_optional=True),
                "is_blocked": Field("boolean", "Whether the NF dropped the packet."),
            },
            owner=owners.NF,
        ),
        "chains.connection_blocked": EventType(
            "Connection blocked",
            "{instance} on {device} blocked all subflows of the connection {flow}.",
            severity="warning",
            data=_CONNECTION,
            owner=owners.NF,
        ),
        "chains.block_not_spread": EventType(
            "Block is not network-wide",
            "A connection is blocked in chain {subject} only: {reason}.",
            owner=PORTAL,
        ),
        "chains.nf_alerts_suppressed": EventType(
            "NF alerts suppressed",
            "{instance} on {device} exceeded its alert rate limit; alerts suppressed: {count}.",
            severity="warning",
            owner=owners.NF,
        ),
        "chains.nf_failed": EventType(
            "Network function failed",
            "{instance} on {device} {reason}",
            severity="warning",
            data={
                **_NF,
                "fault": Field(
                    "string",
                    "What went wrong. The last five are actions that its profile does not declare.",
                    choices=[
                        "start",
                        "error",
                        "crash",
                        "hang",
                        "store",
                        "write",
                        "read",
                        "drop",
                        "reply",
                        "state",
                    ],
                ),
                "reason": Field("string", "The cause, and its effect on packets."),
            },
            owner=owners.NF,
        ),
        "chains.nf_event": EventType(
            "NF event",
            "{instance} on {device} reported {name}: {details}.",
            data={
                **_NF,
                "name": Field("string", "The name that the NF gave the event."),
                "details": Field("object", "The values that the NF added."),
            },
            owner=owners.NF,
        ),
        "chains.nf_state": EventType(
            "Network function state reported",
            "{instance} on {device} reported its state after {packets} packets.",
            owner=owners.NF,
        ),
        "chains.forwarder_restarted": EventType(
            "Forwarder restarted",
            "The {kind} forwarder on {device} exited and is being restarted.",
            owner=owners.FORWARDER,
        ),
        "chains.trace": EventType(
            "Packet traced", "A traced packet was {fate} after {latency_us} µs.", owner=owners.CLASSIFIER
        ),
        "chains.trace_hop": EventType(
            "Packet traced at a hop",
            "Traced packet at {kind} on {device}: {fate} in {took_us} µs.",
            owner=owners.FORWARDER,
        ),
    },
    alarms=ALARMS,
    reactions={
        "chains.undeclared_write": ["chains.record_undeclared_write"],
        "chains.classifier.state": ["chains.follow_fabric"],
        "chains.nf_types.state": ["chains.record_installed_types"],
        "chains.nf_health.state": ["chains.record_nf_health"],
        "chains.nf_failed": ["chains.record_nf_fault"],
        "chains.server.state": ["chains.follow_fabric"],
        "chains.nf_alert": ["chains.announce_nf_alert", "chains.raise_alert_alarm"],
        "chains.connection_blocked": ["chains.spread_block"],
        "chains.nf_alerts_suppressed": ["chains.announce_nf_alert"],
    },
    schedule=[
        Periodic(
            "chains.reconcile",
            10,
            "control",
            "start requested deployments, and fail those whose job has ended",
            when="apps.chains.tasks:reconcile_work",
        ),
        Periodic(
            "chains.check_settings",
            30,
            "control",
            "warn of settings that contradict a gateway's networks",
            when="apps.chains.tasks:check_settings_work",
        ),
        Periodic("chains.update_rule_sets", 30, "control", "fetch the rule sets that are due"),
        Periodic(
            "chains.check_load",
            10,
            "engine",
            "recommend scaling live chains out or in",
            when="apps.chains.tasks:check_load_work",
        ),
        Periodic("chains.rollup", 20, "telemetry", "sum the seconds of live chains by the minute"),
        Periodic(
            "chains.replan",
            5,
            "engine",
            "retry blocked failovers, and check live chains for drift",
            when="apps.chains.tasks:replan_work",
        ),
    ],
    jobs={
        "chains.plan": JobKind("apps.chains.services.plan_job:run", "Plan chain", about="chain"),
        "chains.verify": JobKind("apps.chains.services.plan_job:verify_run", "Verify plan", about="chain"),
        "chains.place": JobKind("apps.chains.services.placement_job:run", "Place chains"),
        "chains.apply": JobKind("apps.chains.services.apply_job:apply_run", "Apply plan", about="chain"),
        "chains.deploy": JobKind(
            "apps.chains.services.deployment_requests:deploy_run", "Deploy chain", about="chain"
        ),
        "chains.failover": JobKind(
            "apps.chains.services.failover:failover_run", "Fail over chain", about="chain"
        ),
        "chains.remove": JobKind(
            "apps.chains.services.apply_job:remove_run", "Undeploy chain", about="chain"
        ),
        "chains.converge": JobKind(
            "apps.chains.services.managed:converge_run", "Update managed chain", about="chain"
        ),
        "chains.rollout": JobKind(
            "apps.chains.services.rollouts:rollout_run", "Roll out chain", about="chain", is_rollout=True
        ),
        "chains.rule_set": JobKind(
            "apps.chains.services.rule_set_job:rule_set_run",
            "Update rule set",
            is_rollout=True,
            minimum=UserRole.ADMIN,
            about="rule_set",
        ),
        "chains.split_demo": JobKind("apps.chains.services.split_demo:demo_run", "Send a split signature"),
        "chains.trace": JobKind("apps.chains.services.traces:trace_run", "Trace packet", about="chain"),
    },
    retention={
        "chains.Plan": Retention(
            at="created_at",
            days=90,
            per="chain",
            rows_per=1_000,
            only={"deployments__isnull": True, "reservations__isnull": True},
        ),
        "chains.Deployment": Retention(
            at="ended_at",
            days=365,
            per="chain",
            rows_per=1_000,
            only={"ended_at__isnull": False, "is_installed": False},
        ),
        "chains.ChainPlacement": Retention(at="created_at", days=90, rows=1_000),
        "chains.ChangeHold": Retention(at="expires_at", days=1),
        "chains.ChainDrop": Retention(at="at", days=1, per="chain", rows_per=1_000, order="at"),
        "chains.ChainMinute": Retention(at="minute", days=32),
        "chains.LatencySample": Retention(at="at", days=1),
    },
    config_groups={"Firewall and security": ["chains.rule_sets", "chains.signature_overrides"]},
    config_sections={
        "chains.nf_types": "apps.chains.config:NfTypes",
        "chains.attachment_points": "apps.chains.config:AttachmentPoints",
        "chains.appliances": "apps.chains.config:Appliances",
        "chains.rule_sets": "apps.chains.config:RuleSets",
        "chains.chains": "apps.chains.config:Chains",
        "chains.signature_overrides": "apps.chains.config:SignatureOverrides",
    },
    safe_values={
        "chains.attachment_defaults": SafeValues(
            "chains.attachment_points",
            "apps.chains.services.safe_values:of_attachment_point",
            audit_action="chains.attachment_update",
        ),
        # Before the new defaults, which depend on whether it makes a chain one-way.
        "chains.skips": SafeValues(
            "chains.chains",
            "apps.chains.services.safe_stacking:skips_of_chain",
            audit_action="chains.chain_update",
        ),
        "chains.hidden_hosts": SafeValues(
            "chains.chains", "apps.chains.services.safe_stacking:hidden_hosts_of_chain"
        ),
        "chains.nf_defaults": SafeValues(
            "chains.chains", "apps.chains.services.safe_values:of_chain", audit_action="chains.chain_update"
        ),
    },
    config_exempt={
        "chains.ChainPlacement": "a placement is a computed result",
        "chains.RuleSetVersion": "its rules are uploaded or fetched data",
    },
    bounded_tables={
        "chains.ManagedChain": "at most one row per chain, deleted with it",
        **dict.fromkeys(
            [
                "chains.Appliance",
                "chains.NfType",
                "chains.Chain",
                "chains.ChainRevision",
                "chains.RuleSet",
                "chains.SignatureOverride",
            ],
            "users create and delete the rows",
        ),
        "chains.RuleSetVersion": "the newest five per rule set, and those in use",
        **dict.fromkeys(
            ["chains.HopLatest", "chains.DeploymentRequest", "chains.AttachmentPoint", "chains.ServerReport"],
            "one row per object, deleted with it",
        ),
    },
    settings={"MAX_RULE_SET_BYTES": Setting(200_000_000, "maximum size of a rule set's file, in bytes")},
    uploads={"/api/v1/chains/rule-set-versions/": "MAX_RULE_SET_BYTES"},
    seeds=["apps.chains.seeds:catalogue_seed"],
    demo_seeds=["apps.chains.seeds:seed_demo"],
    demo=Demo("apps.chains.seeds:demo_setup", traffic_roles=["chains.traffic"]),
    checks=["apps.chains.checks:steps"],
    benchmarks={
        "chains": Benchmark(
            "tests.benchmarks.chains",
            "Hybrid compared with sequential chains: theory, emulation and real processes",
        )
    },
)

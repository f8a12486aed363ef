"""The core's own declarations, in the same form as an app's."""

from nfvportal.alarm_kinds import ALARMS
from nfvportal.datapath.linux.trace_records import PROTOCOLS
from nfvportal.plugins import (
    PORTAL,
    AppManifest,
    Benchmark,
    CsvTable,
    EventType,
    Field,
    JobKind,
    KernelNeed,
    Periodic,
    Query,
    Retention,
    Setting,
    Task,
    Topic,
    UserRole,
)
from nfvportal.plugins.explain import STAGES, STEP_VERDICTS

ALARM_DATA = {
    "kind": Field("string", "The kind of alarm.", suggestions="nfvportal.portal.alarms.kinds:kind_names"),
    "alarm": Field("integer", "The alarm's ID."),
    "words": Field("string", "The alarm's message."),
}
REASON_DATA = {"reason": Field("string", "The cause.")}
STEP_FIELDS = {
    "stage": Field("string", "The stage of the packet path.", choices=STAGES),
    "verdict": Field("string", "What the step does with the packet.", choices=STEP_VERDICTS),
    "kind": Field("string", "What decides, such as rule, chain, class, slice, link or nat."),
    "subject": Field("string", "Its name; for nat, the new address."),
    "message": Field("string", "What happens, in a sentence."),
    "url": Field("string", "The path of the subject's page, or empty."),
}
PATH_FIELDS = {
    "device": Field("string", "The device's name."),
    "verdict": Field(
        "string", "The result.", choices=("forwarded", "proxied", "local", "dropped", "depends", "unknown")
    ),
    "interface": Field("string", "The outgoing interface, or empty."),
    "error": Field("string", "Why the verdict is unknown; else empty."),
    "steps": Field("object", "The steps, in the packet's order.", fields=STEP_FIELDS, is_list=True),
    "reply_steps": Field("object", "Those of its reply, if it passes.", fields=STEP_FIELDS, is_list=True),
}

EXPLAIN_PACKET = Query(
    "nfvportal.portal.overview.explain.queries:explain_packet",
    "Explain a packet",
    "Returns what each device of a site does with the first packet of a connection. No packet is sent.",
    input={
        "site": Field("string", "The site's name."),
        "source": Field("address", "Source address."),
        "destination": Field("address", "Destination address. Default: that of the name.", is_optional=True),
        "name": Field("string", "The name that the host asks for, such as a website's.", is_optional=True),
        "protocol": Field("string", "A TCP SYN, a UDP datagram or an ICMP echo request.", choices=PROTOCOLS),
        "destination_port": Field(
            "integer", "Required for TCP and UDP.", is_optional=True, minimum=1, maximum=65535
        ),
        "source_port": Field("integer", "49152 if missing.", is_optional=True, minimum=1, maximum=65535),
        "dscp": Field("integer", "0 if missing.", is_optional=True, minimum=0, maximum=63),
        "device": Field("string", "Ask only this device.", is_optional=True),
        "interface": Field(
            "string", "Where the packet arrives; derived from the routes if missing.", is_optional=True
        ),
    },
    output={
        "devices": Field(
            "object", "The site's devices that handle packets.", fields=PATH_FIELDS, is_list=True
        )
    },
    by_site=True,
)

TASKS = (
    Task("Add a site", "/config/objects/sites/add/", "new create location", UserRole.ADMIN),
    Task("Add a device", "/devices/add/", "new enrol enroll register install agent", UserRole.ADMIN),
    Task(
        "Replace or update a device",
        "/devices/",
        "swap hardware RMA upgrade agent firmware revoke",
        UserRole.ADMIN,
    ),
    Task("Change many sites", "/sites/change/", "bulk edit tag rollout template settings", UserRole.ADMIN),
    Task("Acknowledge an alarm", "/alarms/", "alert", UserRole.OPERATOR, by_site=True),
    Task(
        "Schedule maintenance",
        "/alarms/silences/",
        "window silence mute suppress alarms alerts notifications",
        UserRole.OPERATOR,
        by_site=True,
    ),
    Task(
        "Send alarms by email or chat",
        "/config/objects/recipients/add/",
        "add recipient notifications notify alerts Slack Teams webhook pager",
        UserRole.ADMIN,
    ),
    Task(
        "Explain a packet",
        "/sites/?tab=tools",
        "trace test firewall rule why blocked dropped path",
        by_site=True,
    ),
    Task(
        "See a site's history", "/sites/?tab=history", "timeline outage yesterday events charts", by_site=True
    ),
    Task(
        "Revert a change",
        "/config/changes/",
        "undo roll back rollback history",
        UserRole.OPERATOR,
        by_site=True,
    ),
    Task(
        "Automate a response",
        "/automation/rules/add/",
        "add create automation rule event action trigger",
        UserRole.OPERATOR,
    ),
    Task(
        "Manage users",
        "/config/objects/users/",
        "add new account role permissions restrict reset password",
        UserRole.ADMIN,
    ),
    Task("Change your password", "/password/", "account", by_site=True),
    Task(
        "Enable two-factor authentication",
        "/second-factor/",
        "2FA MFA TOTP second authenticator account security",
        by_site=True,
    ),
    Task("Create an API token", "/tokens/", "add new key REST bearer revoke", by_site=True),
    Task(
        "Export or apply the configuration",
        "/config/",
        "backup back up restore import file YAML",
        UserRole.ADMIN,
    ),
    Task(
        "Add a block list",
        "/lists/",
        "subscribe upload hosts AdBlock threat feed country geo IP",
        UserRole.ADMIN,
    ),
    Task("Add a group of addresses or ports", "/lists/groups/", "alias object firewall rule", UserRole.ADMIN),
    Task("Send logs to a server", "/log-servers/", "syslog SIEM IPFIX NetFlow export", UserRole.ADMIN),
    Task("Import from NetBox", "/config/netbox/", "sync inventory sites devices", UserRole.ADMIN),
)

MANIFEST = AppManifest(
    name="nfvportal",
    title="Platform",
    tasks=TASKS,
    site_removal=(
        "nfvportal.portal.notices.site_removal:removal_steps",
        "nfvportal.portal.config.netbox.site_removal:removal_steps",
    ),
    topics={
        "devices": Topic("nfvportal.portal.inventory.selectors:devices_snapshot", by_site=True),
        "alarms": Topic("nfvportal.portal.alarms.selectors:alarms_snapshot", by_site=True),
        "events": Topic("nfvportal.portal.events.selectors:events_snapshot", by_site=True),
        "automation": Topic("nfvportal.portal.automation.selectors:automation_snapshot"),
        "jobs": Topic("nfvportal.portal.jobs.selectors:jobs_snapshot"),
        "job": Topic("nfvportal.portal.jobs.selectors:jobs_snapshot", has_key=True),
    },
    api_enums={
        "AutomationOutcomeEnum": "nfvportal.portal.automation.models.Outcome.choices",
        "JobStateEnum": "nfvportal.portal.jobs.models.JobState.values",
        "TokenStateEnum": "nfvportal.portal.accounts.selectors.TOKEN_STATES",
    },
    csv_tables={
        "sites": CsvTable(
            "nfvportal.portal.inventory.api.serializers:SiteSerializer",
            "nfvportal.portal.inventory.selectors:site_list",
        ),
        "devices": CsvTable(
            "nfvportal.portal.inventory.api.serializers:DeviceSerializer",
            "nfvportal.portal.inventory.selectors:device_list",
        ),
        "interfaces": CsvTable(
            "nfvportal.portal.inventory.api.serializers:InterfaceSerializer",
            "nfvportal.portal.inventory.selectors:interface_list",
            key=("device", "name"),
        ),
        "links": CsvTable(
            "nfvportal.portal.inventory.api.serializers:LinkSerializer",
            "nfvportal.portal.inventory.selectors:link_list",
        ),
    },
    config_groups={
        "Inventory": ["sites", "devices", "interfaces", "links"],
        "Firewall and security": ["rule_groups", "block_lists"],
        "Alarms and automation": ["maintenance_windows", "automation_rules", "log_servers"],
    },
    config_sections={
        "sites": "nfvportal.portal.config.inventory_sections:Sites",
        "devices": "nfvportal.portal.config.inventory_sections:Devices",
        "interfaces": "nfvportal.portal.config.inventory_sections:Interfaces",
        "links": "nfvportal.portal.config.inventory_sections:Links",
        "rule_groups": "nfvportal.portal.lists.section:RuleGroups",
        "block_lists": "nfvportal.portal.lists.section:BlockLists",
        "recipients": "nfvportal.portal.config.notification_sections:Recipients",
        "log_servers": "nfvportal.portal.config.notification_sections:LogServers",
        "maintenance_windows": "nfvportal.portal.config.notification_sections:MaintenanceWindows",
        "netbox_sources": "nfvportal.portal.config.netbox.section:Sources",
        "automation_rules": "nfvportal.portal.automation.section:Rules",
        "users": "nfvportal.portal.config.user_section:Users",
    },
    config_exempt={
        **dict.fromkeys(
            ["accounts.ApiToken", "mfa.Authenticator", "socialaccount.SocialAccount"],
            "credentials belong to their user",
        ),
        "lists.ListVersion": "its entries are read from the list's source",
        "auth.Group": "the three roles are built in, and the portal's own permissions do not use other groups",
    },
    events={
        "alarms.opened": EventType(
            "Alarm opened", "Alarm for {subject}: {words}", data=ALARM_DATA, owner=PORTAL
        ),
        "alarms.closed": EventType(
            "Alarm closed", "The alarm for {subject} closed.", data=ALARM_DATA, owner=PORTAL
        ),
        "inventory.device_online": EventType("Device online", "{device} is online.", owner=PORTAL),
        "inventory.device_offline": EventType(
            "Device offline",
            "{device} is offline: {reason}.",
            severity="warning",
            timeline="unknown",
            data=REASON_DATA,
            owner=PORTAL,
        ),
        "inventory.agent_refused": EventType(
            "Agent rejected",
            "An agent that identified itself as {device} was rejected: {reason}.",
            data=REASON_DATA,
            severity="warning",
            owner=PORTAL,
        ),
        "lab.fault_started": EventType(
            "Lab fault injected",
            "{actor} injected a fault on {subject}: {kind}.",
            timeline="info",
            owner=PORTAL,
        ),
        "lab.fault_cleared": EventType(
            "Lab fault cleared", "{actor} cleared the fault on {subject}.", owner=PORTAL
        ),
    },
    alarms=ALARMS,
    queries={"inventory.explain_packet": EXPLAIN_PACKET},
    metrics=["nfvportal.portal.notices.selectors:alarm_metrics"],
    seeds=["nfvportal.portal.automation.services:rules_seed"],
    subscriptions={"automation.process_event": "nfvportal.portal.automation.selectors:is_awaited"},
    schedule=[
        Periodic("inventory.check_standbys", 20, "engine", "warn of standbys that lack an inherited role"),
        Periodic("automation.check_rules", 60, "control", "check stored rules for unknown placeholders"),
        Periodic(
            "automation.undo",
            5,
            "control",
            "undo the actions of rules that are due",
            when="nfvportal.portal.automation.tasks:undo_work",
        ),
        Periodic(
            "events.sweep",
            2,
            "control",
            "redispatch events whose tasks were lost in a crash",
            when="nfvportal.portal.events.tasks:sweep_work",
        ),
        Periodic(
            "events.react",
            5,
            "notices",
            "run the bulk reactions whose message was lost",
            when="nfvportal.portal.events.tasks:react_work",
        ),
        Periodic("inventory.check_portal", 15, "notices", "raise alarms about the portal's disk and backlog"),
        Periodic(
            "inventory.store_summaries",
            2,
            "engine",
            "move the agents' summaries into history",
            when="nfvportal.portal.fleet.tasks:store_summaries_work",
        ),
        Periodic("jobs.retention", 3600, "telemetry", "apply the retention rules of all tables"),
        Periodic(
            "alarms.sweep",
            5,
            "notices",
            "open and close alarms that are due",
            when="nfvportal.portal.alarms.tasks:sweep_work",
        ),
        Periodic(
            "notices.sweep",
            5,
            "notices",
            "send notifications, and retry those that failed",
            when="nfvportal.portal.notices.tasks:sweep_work",
        ),
        Periodic(
            "notices.export_logs",
            5,
            "notices",
            "send audit entries and events to the log server",
            when="nfvportal.portal.notices.tasks:export_logs_work",
        ),
        Periodic("notices.check", 60, "notices", "check that stored windows and recipients can be used"),
        Periodic("alarms.retention", 3600, "telemetry", "delete old closed alarms"),
        Periodic(
            "jobs.sweep",
            5,
            "control",
            "restart jobs whose worker died",
            when="nfvportal.portal.jobs.tasks:sweep_work",
        ),
        Periodic("inventory.sweep_offline", 5, "notices", "mark devices offline whose agent timed out"),
        Periodic(
            "inventory.reconcile",
            2,
            "control",
            "recompute pending device configurations",
            when="nfvportal.portal.fleet.tasks:reconcile_work",
        ),
        Periodic(
            "inventory.reconcile_all",
            60,
            "control",
            "recompute all device configurations, 200 devices per run",
        ),
        Periodic("changes.settle", 30, "engine", "note the changes that all devices have applied"),
        Periodic(
            "changes.check_unsafe_values",
            60,
            "engine",
            "close the alarms of unsafe values that have been fixed",
            when="nfvportal.portal.config.changes.tasks:check_unsafe_values_work",
        ),
        Periodic(
            "netbox.sweep",
            10,
            "control",
            "start the NetBox imports that are due",
            when="nfvportal.portal.config.netbox.tasks:sweep_work",
        ),
        Periodic(
            "lists.sweep",
            30,
            "control",
            "update the block lists that are due",
            when="nfvportal.portal.lists.tasks:sweep_work",
        ),
        Periodic(
            "lab.demo",
            2,
            "control",
            "finish the demo's set-up and adapt its traffic",
            when="nfvportal.portal.demo.tasks:demo_work",
        ),
        Periodic("health.back_up", 600, "jobs", "write the nightly backup when it is due"),
        Periodic("health.check_backups", 1800, "notices", "raise an alarm when the newest backup is old"),
        Periodic("health.heartbeat_control", 5, "control", "heartbeat of the scheduler and control queue"),
        Periodic("health.heartbeat_engine", 5, "engine", "heartbeat of the engine queue"),
        Periodic("health.heartbeat_jobs", 5, "jobs", "heartbeat of the jobs queue"),
        Periodic("health.heartbeat_notices", 5, "notices", "heartbeat of the notification queue"),
        Periodic("health.heartbeat_telemetry", 5, "telemetry", "heartbeat of the telemetry queue"),
    ],
    jobs={
        "lab.fault": JobKind("nfvportal.portal.demo.fault_job:run", "Lab fault"),
        "inventory.import_csv": JobKind(
            "nfvportal.portal.inventory.tables.import_job:run", "Inventory import", minimum=UserRole.ADMIN
        ),
        "config.diff": JobKind(
            "nfvportal.portal.config.runs:run_job", "Configuration preview", minimum=UserRole.ADMIN
        ),
        "config.apply": JobKind(
            "nfvportal.portal.config.runs:run_job", "Configuration apply", minimum=UserRole.ADMIN
        ),
        "config.rollout": JobKind(
            "nfvportal.portal.config.changes.rollout:rollout_run",
            "Staged change",
            minimum=UserRole.ADMIN,
            is_rollout=True,
        ),
        "config.revert": JobKind(
            "nfvportal.portal.config.changes.revert:revert_run", "Revert", minimum=UserRole.ADMIN
        ),
        "netbox.import": JobKind(
            "nfvportal.portal.config.netbox.imports:import_job", "NetBox import", minimum=UserRole.ADMIN
        ),
        "lists.update": JobKind(
            "nfvportal.portal.lists.updates:update_run", "Update block list", UserRole.ADMIN, about="list"
        ),
        "inventory.update_agents": JobKind(
            "nfvportal.portal.fleet.update_job:run", "Agent update", minimum=UserRole.ADMIN, is_rollout=True
        ),
    },
    retention={
        "events.Event": Retention(
            at="created_at",
            days=30,
            rows=500_000,
            per="device_id",
            rows_per=20_000,
            kind="type",
            only={"dispatched_at__isnull": False},
        ),
        # As long as a removed machine may stay in storage.
        "inventory.FormerDevice": Retention(at="deleted_at", days=1825),
        "inventory.SummaryStream": Retention(at="at", days=33, per="device_id", rows_per=1_000, order="at"),
        "alarms.Incident": Retention(at="closed_at", days=90, rows=10_000, only={"closed_at__isnull": False}),
        "notices.Notice": Retention(at="created_at", days=90, rows=50_000, only={"retry_at": None}),
        "interfaces.ActionRun": Retention(at="created_at", days=90),
        "automation.Match": Retention(
            at="received_at", days=90, rows=200_000, kind="rule_id", only={"undo_at": None, "undo_event": ""}
        ),
        "config.ConfigRun": Retention(at="created_at", days=2, rows=500),
        "notices.Silence": Retention(at="ends_at", days=365, only={"repeats": ""}),
        "config.ChangeSet": Retention(at="at", days=730, rows=200_000),
        "jobs.Job": Retention(
            at="finished_at", days=90, rows=50_000, only={"finished_at__isnull": False}, order="created_at"
        ),
    },
    bounded_tables={
        **dict.fromkeys(
            [
                "accounts.ApiToken",
                "auth.User",
                "auth.Group",
                "auth.Permission",
                "inventory.Site",
                "inventory.Device",
                "inventory.Interface",
                "inventory.Link",
                "lists.BlockList",
                "lists.RuleGroup",
                "netbox.Source",
                "automation.Rule",
                "notices.Recipient",
                "notices.LogServer",
                "accounts.SiteLimit",
                "account.EmailAddress",
                "account.EmailConfirmation",
                "mfa.Authenticator",
                "socialaccount.SocialAccount",
                "socialaccount.SocialApp",
                "socialaccount.SocialToken",
            ],
            "users create and delete the rows",
        ),
        **dict.fromkeys(
            ["inventory.DesiredState", "lists.ListUpload", "contenttypes.ContentType"],
            "one row per object, deleted with it",
        ),
        "accounts.LoginAttempt": "each new attempt deletes the old ones",
        "admin.LogEntry": "grows only with users' actions in the admin",
        "alarms.Alarm": "the task alarms.retention",
        "audit.AuditEntry": "grows only with users' actions; the database rejects deletes",
        "config.AppliedSafeValues": "one row per entry of a manifest's safe_values",
        "config.ChangeRecord": "deleted with its change set",
        "inventory.AgentSignature": "one row per signed version of the agent",
        "inventory.DeviceMark": "deleted when the device has been computed",
        "inventory.QueuedSummary": "deleted when stored; a full table takes no more",
        "inventory.SeedRecord": "one row per object of the lab's topologies",
        "lists.ListVersion": "the newest three of each list, and the current one",
        "servers.Backup": "rotated with the files",
        "servers.KeyFingerprint": "one row per key",
        "servers.Server": "one row per server",
        "storage.FileChunk": "deleted with its file",
        "storage.StoredFile": "the app that stored a file deletes it",
        "testbed.HeavyTraffic": "at most one row per agent role",
        "sessions.Session": "expired ones are cleared every day",
    },
    # A restored portal may run on other servers, and a backup never contains uploaded files.
    backup_excludes=["servers_backup", "servers_server", "storage_filechunk", "storage_storedfile"],
    kernel_needs={
        "inventory.confinement": KernelNeed(
            "Code that parses traffic", ["confinement"], "is only partly confined"
        )
    },
    settings={
        "AGENT_SIGNING_KEYS": Setting(
            "",
            "OpenSSH public keys, separated by commas, that enrolment pins; such a device needs signed updates",
        ),
        "ALARM_DELAYS": Setting(
            "",
            "seconds after which alarms open and close, instead of their defaults: `KIND=OPENS` or "
            "`KIND=OPENS/CLOSES`, separated by commas, such as `health.backlog=300/60`",
            check="nfvportal.portal.alarms.delays:check_delays",
        ),
        "BACKUP_DIR": Setting(
            "backups", "the directory for automatic backups; a relative path starts at the data directory"
        ),
        "BACKUP_KEEP": Setting(7, "how many nightly backups each server keeps; the newest always stays"),
        "LIVE_CONNECTIONS_PER_USER": Setting(
            200, "how many live streams, one per open page, a user may have to each web process"
        ),
        "LOCATION_DATABASE": Setting(
            "/var/lib/location/database.db", "the database of the program `location`, for lists of countries"
        ),
        "MAX_LIST_BYTES": Setting(100_000_000, "maximum size of a block list's file, in bytes"),
        "REQUIRE_SECOND_FACTOR": Setting(
            False, "whether every account that has a password must use two-factor authentication"
        ),
    },
    uploads={"/api/v1/block-list-versions/": "MAX_LIST_BYTES"},
    benchmarks={
        "lab": Benchmark("tests.benchmarks.lab", "Accuracy of the lab's link emulation"),
        "demo": Benchmark("tests.benchmarks.demo", "Start-up time and idle CPU of the demo"),
        "automation": Benchmark("tests.benchmarks.automation", "Time from an event to a rule's action"),
        "live": Benchmark("tests.benchmarks.live", "Live stream latency with 100 browsers"),
    },
)

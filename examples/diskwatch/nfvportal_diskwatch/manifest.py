"""Everything that diskwatch adds to the portal and to agents."""

from nfvportal.plugins import Action, AgentRole, AlarmKind, AppManifest, Field, NavItem, Query, Setting

DISK = {
    "device": Field("string", "Name of the device."),
    "path": Field("string", "Mount point.", default="/"),
}
LIMIT = {"limit_percent": Field("integer", "Usage that raises the alarm.", minimum=0, maximum=100)}

MANIFEST = AppManifest(
    name="diskwatch",
    title="Disks",
    django_app="nfvportal_diskwatch",
    pages="nfvportal_diskwatch.views",
    api="nfvportal_diskwatch.api",
    navigation=[NavItem("Disks", "/diskwatch/")],
    tile="nfvportal_diskwatch.overview:tile",
    search={"Disks": "nfvportal_diskwatch.overview:search_disks"},
    roles={
        "diskwatch.probe": AgentRole(
            "nfvportal_diskwatch.agent:Probe",
            spec="nfvportal_diskwatch.specs:probe_spec",
            summary="nfvportal_diskwatch.specs:probe_summary",
            samples_task="diskwatch.ingest",
            samples_owner={},
        )
    },
    agent_modules=["nfvportal_diskwatch.agent"],
    alarms={
        "diskwatch.disk_full": AlarmKind(
            "A disk is almost full", "warning", opens_after_s=0, closes_after_s=60, page="/diskwatch/"
        )
    },
    queries={
        "diskwatch.usage": Query(
            "nfvportal_diskwatch.interfaces:usage",
            "Disk usage",
            input=DISK,
            output={"used_percent": Field("number", "Null until measured.", is_optional=True), **LIMIT},
        )
    },
    actions={
        "diskwatch.set_limit": Action(
            "nfvportal_diskwatch.interfaces:set_limit",
            "Set a disk limit",
            input=DISK | LIMIT,
            undo="nfvportal_diskwatch.interfaces:restore_limit",
        )
    },
    config_sections={"diskwatch.disks": "nfvportal_diskwatch.config:Disks"},
    settings={"DISKWATCH_INTERVAL_S": Setting(10.0, "seconds between two measurements")},
)

"""TABLE: what keeps each table of the database from growing for ever; a test asks that every table is here."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True, slots=True)
class Keep:
    """How much of a table stays.

    Args:
        at: the column that says how old a row is, by the portal's clock.
        days: rows older than that go.
        rows: at most so many stay, the newest by ``order``.
        per: a column, for which ``rows_per`` counts: no device pushes out what others told.
        only: what a row must be to go at all.
    """

    at: str = ""
    days: float = 0
    rows: int = 0
    per: str = ""
    rows_per: int = 0
    only: Mapping[str, Any] = field(default_factory=dict)
    order: str = "pk"


RETENTION: dict[str, Keep] = {
    "events.Event": Keep(
        "created_at",
        30,
        rows=500_000,
        per="device_id",
        rows_per=20_000,
        only={"dispatched_at__isnull": False},
    ),
    "inventory.FormerDevice": Keep("deleted_at", 1825),  # as long as a machine may lie in a cupboard
    "alarms.Incident": Keep("closed_at", 90, rows=10_000, only={"closed_at__isnull": False}),
    "notices.Notice": Keep("created_at", 90, rows=50_000, only={"retry_at": None}),
    "notices.Silence": Keep("ends_at", 365),
    "jobs.Job": Keep("finished_at", 90, rows=50_000, only={"finished_at__isnull": False}, order="created_at"),
    "chains.Plan": Keep("created_at", 90, per="chain", rows_per=1_000, only={"deployments__isnull": True}),
    "chains.Deployment": Keep(
        "ended_at", 365, per="chain", rows_per=1_000, only={"ended_at__isnull": False, "is_installed": False}
    ),
    "chains.ChainPlacement": Keep("created_at", 90, rows=1_000),
    "chains.LatencySample": Keep("at", 1),
    "mptcp.ChangeLog": Keep("created_at", 7, rows=1_000_000),
    "wan.MapEpoch": Keep(per="pair", rows_per=1_000),
    # As long as the hours of links: a report of a month without its failures would call every link available.
    "wan.Drill": Keep("starts_at", 397),
    "wan.ClassMonth": Keep("month", 397),
    "wan.FormerLink": Keep("left_at", 397),
    "wan.FailoverEvent": Keep(
        "detected_at", 397, per="wan_link", rows_per=5_000, only={"restored_at__isnull": False}
    ),
}

PEOPLE = "people make and delete them"
STATE = "one row for each thing, which it goes with"
# Why the others need no row above.
BOUNDED: dict[str, str] = {
    **dict.fromkeys(
        (
            "accounts.ApiToken", "auth.User", "auth.Group", "auth.Permission", "inventory.Site", "inventory.Device",
            "inventory.Interface", "inventory.Link", "chains.NfType", "chains.Chain", "chains.ChainRevision",
            "mptcp.Capture", "mptcp.Subscription", "mptcp.Verdict", "wan.SitePair", "wan.WanLink", "wan.VirtualSubnet",
            "cluster.Cluster", "notices.Recipient", "accounts.SiteLimit", "account.EmailAddress",
            "account.EmailConfirmation", "mfa.Authenticator", "socialaccount.SocialAccount", "socialaccount.SocialApp",
            "socialaccount.SocialToken", "wan.Standby",
        ),
        PEOPLE,
    ),
    **dict.fromkeys(
        (
            "inventory.DesiredState", "chains.HopLatest", "mptcp.AssociationDomain", "mptcp.Observer", "mptcp.Sensor",
            "mptcp.Collector", "wan.LinkState", "wan.TunnelEnd", "wan.LinkLatest", "wan.HostSubflows",
            "wan.ProxyUse", "wan.ClassRates",
            "contenttypes.ContentType", "cluster.ClusterMember", "cluster.MemberReport", "cluster.Protection",
        ),
        STATE,
    ),
    "accounts.LoginAttempt": "each new one takes the old ones away",
    "admin.LogEntry": "what people do in the admin",
    "alarms.Alarm": "alarms.retention: closed ones go by age and number, causes that never became one after an hour",
    "audit.AuditEntry": "what people do; the database refuses to delete any of it",
    "inventory.DeviceMark": "gone as soon as the device is computed",
    "mptcp.Connection": "mptcp.retention: by age, but never one that is blocked",
    **dict.fromkeys(("mptcp.Subflow", "mptcp.Evidence"), "go with their connection"),
    "sessions.Session": "expired ones are cleared every day",
}  # fmt: skip

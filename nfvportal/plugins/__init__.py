"""The interface between the core and its apps. An app's ``manifest.py`` imports what it needs from here.

Nothing in this package imports Django, so agents read the same manifests as the portal. See ``docs/plugins.md``.
"""

from nfvportal.linux.allocation import KernelNumbers
from nfvportal.plugins.explain import Explanation, Inspection, Step
from nfvportal.plugins.kernel_numbers import numbers_of
from nfvportal.plugins.manifest import (
    PORTAL,
    Action,
    AgentRole,
    AlarmKind,
    AppManifest,
    Benchmark,
    CsvTable,
    Demo,
    EventType,
    JobKind,
    KernelNeed,
    NavItem,
    Owner,
    Periodic,
    Query,
    Retention,
    Setting,
    Topic,
    UserRole,
)
from nfvportal.plugins.overview import (
    Cell,
    Chart,
    MapLink,
    Metric,
    SearchHit,
    SitePanel,
    SiteSection,
    SiteTab,
    State,
    Tile,
)
from nfvportal.plugins.schema import FLOW, Field
from nfvportal.plugins.site_removal import Blocker, Consequence, Deletion, RemovalStep

__all__ = [
    "FLOW",
    "PORTAL",
    "Action",
    "AgentRole",
    "AlarmKind",
    "AppManifest",
    "Benchmark",
    "Blocker",
    "Cell",
    "Chart",
    "Consequence",
    "CsvTable",
    "Deletion",
    "Demo",
    "EventType",
    "Explanation",
    "Field",
    "Inspection",
    "JobKind",
    "KernelNeed",
    "KernelNumbers",
    "MapLink",
    "Metric",
    "NavItem",
    "Owner",
    "Periodic",
    "Query",
    "RemovalStep",
    "Retention",
    "SearchHit",
    "Setting",
    "SitePanel",
    "SiteSection",
    "SiteTab",
    "State",
    "Step",
    "Tile",
    "Topic",
    "UserRole",
    "numbers_of",
]

"""The interface between the core and its apps. An app's ``manifest.py`` imports what it needs from here.

Nothing in this package imports Django, so agents read the same manifests as the portal. See ``docs/plugins.md``.
"""

from nfvportal.datapath.linux.allocation import KernelNumbers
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
    OnStandby,
    Owner,
    Periodic,
    Query,
    Retention,
    Setting,
    TakeoverEffects,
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
from nfvportal.plugins.ports import PortUse
from nfvportal.plugins.schema import FLOW, Field
from nfvportal.plugins.site_removal import Blocker, Consequence, Deletion, RemovalStep
from nfvportal.plugins.timeline import Finding, Mark, Period, Series, SiteHistory, Track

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
    "Finding",
    "Inspection",
    "JobKind",
    "KernelNeed",
    "KernelNumbers",
    "MapLink",
    "Mark",
    "Metric",
    "NavItem",
    "OnStandby",
    "Owner",
    "Period",
    "Periodic",
    "PortUse",
    "Query",
    "RemovalStep",
    "Retention",
    "SearchHit",
    "Series",
    "Setting",
    "SiteHistory",
    "SitePanel",
    "SiteSection",
    "SiteTab",
    "State",
    "Step",
    "TakeoverEffects",
    "Tile",
    "Topic",
    "Track",
    "UserRole",
    "numbers_of",
]

"""The interface between the core and its apps. An app's ``manifest.py`` imports what it needs from here.

Nothing in this package imports Django, so agents read the same manifests as the portal. See ``docs/plugins.md``.
"""

from nfvportal.plugins.manifest import (
    AgentRole,
    AlarmKind,
    AppManifest,
    Benchmark,
    CsvTable,
    Demo,
    EventType,
    JobKind,
    NavItem,
    Periodic,
    Retention,
    Setting,
    Topic,
    UserRole,
)
from nfvportal.plugins.overview import Cell, Chart, MapLink, Metric, SearchHit, SiteSection, State, Tile

__all__ = [
    "AgentRole",
    "AlarmKind",
    "AppManifest",
    "Benchmark",
    "Cell",
    "Chart",
    "CsvTable",
    "Demo",
    "EventType",
    "JobKind",
    "MapLink",
    "Metric",
    "NavItem",
    "Periodic",
    "Retention",
    "SearchHit",
    "Setting",
    "SiteSection",
    "State",
    "Tile",
    "Topic",
    "UserRole",
]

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

__all__ = [
    "AgentRole",
    "AlarmKind",
    "AppManifest",
    "Benchmark",
    "CsvTable",
    "Demo",
    "EventType",
    "JobKind",
    "NavItem",
    "Periodic",
    "Retention",
    "Setting",
    "Topic",
    "UserRole",
]

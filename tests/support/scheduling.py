"""Pytest plugin: which tests share a worker, which start first, and which run beside the scenarios.

A worker runs a whole file, or all files that have the same ``xdist_group`` mark, so shared fixtures start once.
"""

import pytest
from xdist.scheduler import LoadGroupScheduling

LONG = {"scenario", "slow", "lab", "browser"}
# Beginnings of paths whose slow tests only compute. One that waits for a process or a timer does not belong here.
BACKGROUND = {
    "architecture": "test_imports test_sizes test_tiers",
    "chains": "engine/ management/ test_alarms test_attachments test_config test_drift test_failover test_specs"
    " test_stacking test_telemetry",
    "changes": "test_history test_many_sites test_tasks",
    "cluster": "engine/ test_p4_switches test_protections test_repair_results",
    "compatibility": "test_interfaces",
    "mptcp": "engine/",
    "nfvportal": "inventory/test_admin inventory/test_every_role inventory/test_ownership"
    " inventory/test_site_removal notices/test_notices overview/ testbed/test_demo",
    "plugins": "test_app_configuration",
    "wan": "engine/ test_alarms test_lan.",
}
# Their tests run agents and labs, whose real-time threads would compete with those of the timed scenarios.
DEVICE_FOLDERS = {"agent", "lab", "controllers"}
_BACKGROUND = tuple(
    f"tests/{folder}/{each}" for folder, names in BACKGROUND.items() for each in names.split()
)


def pytest_itemcollected(item):
    marks = {mark.name for mark in item.iter_markers()}
    if marks & (LONG | {"background", "smoke", "timed", "vm"}) != {"slow"}:
        return
    if item.nodeid.startswith(_BACKGROUND):
        item.add_marker("background")
    elif not DEVICE_FOLDERS & set(item.nodeid.partition("::")[0].split("/")):
        item.add_marker("services")


def unit_of(item):
    """Return the name of the tests that one worker runs together."""
    group = item.get_closest_marker("xdist_group")
    return group.args[0] if group else item.path


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    """Start with the groups and then the files that have long tests, so that short ones fill the end of the run."""
    units = {}
    for item in items:
        units.setdefault(unit_of(item), []).append(item)

    def rank(unit):
        marks = {mark.name for item in unit for mark in item.iter_markers()}
        return "xdist_group" not in marks, marks.isdisjoint(LONG)

    items[:] = [item for unit in sorted(units.values(), key=rank) for item in unit]


class FileScheduling(LoadGroupScheduling):
    def _split_scope(self, nodeid):
        group = super()._split_scope(nodeid)
        return nodeid.partition("::")[0] if group == nodeid else group


def pytest_xdist_make_scheduler(config, log):
    return FileScheduling(config, log) if config.getvalue("dist") == "loadgroup" else None

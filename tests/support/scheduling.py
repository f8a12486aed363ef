"""Pytest plugin: which tests share a worker, and which start first.

A worker runs a whole file, or all files that have the same ``xdist_group`` mark, so shared fixtures start once.
"""

import pytest
from xdist.scheduler import LoadGroupScheduling

LONG = {"scenario", "slow", "lab", "browser"}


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

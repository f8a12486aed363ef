"""Fixtures of the tests of ``cluster``."""

from tests.unit.cluster.seeded import cluster as cluster

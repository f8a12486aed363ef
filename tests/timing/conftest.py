"""Fixtures of the tests that assert a rate or a gap."""

from tests.bed.fixtures import bed as bed
from tests.bed.fixtures import operator as operator
from tests.device.wan.agent.branch import branch as branch
from tests.device.wan.agent.branch import whole_branch as whole_branch

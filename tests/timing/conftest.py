"""Fixtures of the tests that assert a rate or a gap."""

from tests.device.wan.agent.branch import branch as branch
from tests.device.wan.agent.branch import whole_branch as whole_branch

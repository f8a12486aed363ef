"""One lab with agents for the whole module, without a portal."""

from tests.device.wan.agent.branch import branch as branch
from tests.device.wan.agent.branch import whole_branch as whole_branch

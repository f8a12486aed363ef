"""Role ``chains.suricata``: it only makes the agent install Suricata, which the role ``chains.server`` runs."""

from collections.abc import Mapping
from typing import Any

from nfvportal.agent.role import RoleContext
from nfvportal.datapath.linux.commands import find_program


class SuricataPackage:
    """The role; see nfvportal.agent.role.Role."""

    def __init__(self, context: RoleContext) -> None:
        del context

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Fail while the program is missing."""
        find_program("suricata")

    def snapshot(self) -> Mapping[str, object]:
        """It has no state."""
        return {}

    async def close(self) -> None:
        """Nothing runs."""

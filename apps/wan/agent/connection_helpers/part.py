"""The kernel's connection helpers, which admit and translate the second connection of protocols such as FTP."""

import asyncio
import contextlib
from collections.abc import Collection
from typing import Final

from apps.wan.agent.shared.part import GatewayState, Part
from apps.wan.formats.lan_spec import HELPERS, PROTOCOLS
from nfvportal.agent.role import RoleContext
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.nftables import NFT_TIMEOUT_S, NftTable, chain
from nfvportal.datapath.linux.numbers import CONNECTION_HELPERS

TABLE: Final = "nfvportal_wan_helpers"


class HelpersPart(Part):
    """Assigns the helpers that the site has enabled."""

    name = "connection_helpers"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._table = NftTable(TABLE)

    async def reconcile(self) -> None:
        """Keep the rules."""
        await asyncio.to_thread(self._install, self.state.settings.lan.helpers)

    async def withdraw(self) -> None:
        """Remove the rules."""
        await asyncio.to_thread(self._install, ())

    def _install(self, names: Collection[str]) -> None:
        if self._table.ensure(_table_of(names)) and names:
            # nft loads only a helper's tracking half. Without modprobe, both are built into the kernel.
            with contextlib.suppress(OSError):
                run_command(
                    ["modprobe", "-a", *(f"nf_nat_{name}" for name in names)], timeout_s=NFT_TIMEOUT_S
                )


def _table_of(names: Collection[str]) -> str:
    """Postrouting sees a port forward's target port, and also the connections of the TCP proxy."""
    objects, rules = [], []
    for name in names:
        protocols, port = HELPERS[name]
        for protocol in PROTOCOLS[protocols]:
            objects.append(f'ct helper {name}_{protocol} {{ type "{name}" protocol {protocol}; }}')
            rules.append(f'{protocol} dport {port} ct state new ct helper set "{name}_{protocol}"')
    parts = (f"table inet {TABLE} {{", *objects, chain("assign", CONNECTION_HELPERS, *rules), "}\n")
    return "\n".join(parts) if names else ""

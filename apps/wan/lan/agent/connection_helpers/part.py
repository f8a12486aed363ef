"""The kernel's connection helpers, which admit and translate the second connection of protocols such as FTP."""

import asyncio
import contextlib
from collections.abc import Collection, Iterator
from typing import Final

from apps.wan.formats.lan_spec import HELPERS, PROTOCOLS, Forward
from apps.wan.shared.agent.marks import HAIRPIN_MARK
from apps.wan.shared.agent.part import GatewayState, Part
from nfvportal.agent.role import RoleContext
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import CommandError, CommandTimeoutError, run_command
from nfvportal.datapath.linux.nftables import NFT_TIMEOUT_S, NftTable, chain, nft
from nfvportal.datapath.linux.numbers import CONNECTION_HELPERS, FORWARD_HELPERS

TABLE: Final = "nfvportal_wan_helpers"
_TO_A_FORWARD: Final = ("meta nfproto ipv4 fib daddr type local", f"meta mark {HAIRPIN_MARK:#x}")


class HelpersPart(Part):
    """Assigns the helpers that the site has enabled."""

    name = "connection_helpers"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._table = NftTable(TABLE)
        self._usable: set[str] = set()

    async def reconcile(self) -> None:
        """Keep the rules of the helpers that the kernel has."""
        lan = self.state.settings.lan
        if missing := await asyncio.to_thread(self._install, lan.helpers, lan.forwards):
            raise InvalidInputError(self.name, f"this kernel has no helper for {', '.join(missing)}")

    async def withdraw(self) -> None:
        """Remove the rules."""
        await asyncio.to_thread(self._table.ensure, "")

    def _install(self, names: Collection[str], forwards: Collection[Forward]) -> list[str]:
        """Return the names that were left out."""
        self._usable |= {name for name in names if name not in self._usable and _load(name)}
        self._table.ensure(helper_table([name for name in names if name in self._usable], forwards))
        return [name for name in names if name not in self._usable]


def _load(name: str) -> bool:
    """Load a helper's modules; return whether the kernel accepts it."""
    try:
        nft("--check", "-f", "-", text=helper_table([name], ()))
    except CommandTimeoutError:
        raise
    except CommandError:
        return False
    # nft loads only the tracking half. Without modprobe, both are built into the kernel.
    with contextlib.suppress(OSError):
        run_command(["modprobe", f"nf_nat_{name}"], timeout_s=NFT_TIMEOUT_S)
    return True


def helper_table(names: Collection[str], forwards: Collection[Forward]) -> str:
    """Return the table; empty without helpers.

    Postrouting also sees the connections of the TCP proxy. A forwarded connection gets its helper before its
    translation: kernels without the fix for CVE-2025-68206 cannot adjust its sequence numbers otherwise.
    """
    objects, early, late = [], [], []
    for name in names:
        protocols, port = HELPERS[name]
        for protocol in PROTOCOLS[protocols]:
            objects.append(f'ct helper {name}_{protocol} {{ type "{name}" protocol {protocol}; }}')
            assign = f'ct state new ct helper set "{name}_{protocol}"'
            late.append(f"{protocol} dport {port} {assign}")
            for ports in _public_ports(forwards, protocol, port):
                early += [f"{protocol} dport {ports} {to_forward} {assign}" for to_forward in _TO_A_FORWARD]
    chains = [chain("assign", CONNECTION_HELPERS, *late)]
    if early:
        chains.append(chain("assign_forwarded", FORWARD_HELPERS, *early))
    return "\n".join((f"table inet {TABLE} {{", *objects, *chains, "}\n")) if names else ""


def _public_ports(forwards: Collection[Forward], protocol: str, port: int) -> Iterator[str]:
    """Yield the public ports that lead to a port of a server."""
    for forward in forwards:
        if protocol not in PROTOCOLS[forward.protocol]:
            continue
        if forward.target_port == port:
            yield forward.ports
        elif not forward.target_port and forward.first_port <= port <= forward.last_port:
            yield str(port)

"""The WireGuard tunnel between a site's two gateways, over their first interface, for VRRP and conntrackd."""

import base64
import contextlib
import hashlib
import logging
from pathlib import Path
from typing import Final, NamedTuple

from apps.wan.formats.gateway_spec import STANDBY_INTERFACE, STANDBY_PORT, StandbySpec
from apps.wan.shared.agent import wireguard
from apps.wan.shared.agent.wireguard import Peer, Settings
from apps.wan.standby.agent.advertisement_rules import TABLE, Copies, active_element, rules_text
from nfvportal.agent.files import replace_text
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import run_program
from nfvportal.datapath.linux.netlink import Netlink
from nfvportal.datapath.linux.nftables import NftTable
from nfvportal.datapath.linux.uplinks import held_addresses

logger = logging.getLogger(__name__)
# By ``is_first``. They lie between the addresses of the links' tunnels and those of the TCP proxy.
ADDRESSES: Final = {True: "169.254.191.1", False: "169.254.191.2"}
KEEPALIVE_S: Final = 5


class Ends(NamedTuple):
    """An interface, and the addresses by which the two gateways reach each other on it."""

    interface: str
    own: str
    peer: str


class StandbyTunnel:
    """Its calls wait for commands.

    Attributes:
        peer_key: ``StandbySpec.peer_key``, once the tunnel has had a handshake with that gateway; else empty.
        ends: those of the tunnel, once both gateways use it.
    """

    def __init__(self, state_dir: Path) -> None:
        self.peer_key = self._problem = ""
        self.ends: Ends | None = None
        self._folder, self._table = state_dir, NftTable(TABLE)
        self._public_keys: dict[Path, str] = {}
        self._wanted = Settings()
        self._rules = ""

    def reconcile(self, spec: StandbySpec, common_key: Path, own: str, *, is_active: bool) -> None:
        """Keep the tunnel and its rules. The election must go on without them, so a failure is only logged.

        Args:
            common_key: the file with the key that both gateways have.
            own: this gateway's own IPv4 address on the first interface, if it has one.
        """
        try:
            if own and spec.peer_key and spec.peer_address:
                self._connect(spec, common_key, own, is_active=is_active)
            elif spec.peer_key:
                self.remove()
            else:
                self._disconnect()
                self._ensure_rules(spec, None, is_active=is_active)
            self._problem = ""
        except (OSError, InvalidInputError) as error:
            if str(error) != self._problem:
                logger.warning("VRRP and conntrackd are not authenticated: %s", error)
            self._problem = str(error)
            with contextlib.suppress(OSError, InvalidInputError):
                self.remove()

    def remove(self) -> None:
        """Delete the rules and the tunnel."""
        self._rules = ""
        self._disconnect()
        self._table.ensure("")

    def _connect(self, spec: StandbySpec, common_key: Path, own: str, *, is_active: bool) -> None:
        held = self._ensure_interface(spec, common_key)
        copies = Copies(_index(STANDBY_INTERFACE), own, spec.peer_address, spec.peer_has_tunnel)
        self._ensure_rules(spec, copies, is_active=is_active)
        self.peer_key = spec.peer_key if any(peer.handshake_at_s for peer in held.peers) else ""
        addresses = ADDRESSES[spec.is_first], ADDRESSES[not spec.is_first]
        self.ends = Ends(STANDBY_INTERFACE, *addresses) if spec.peer_has_tunnel else None

    def _disconnect(self) -> None:
        self.peer_key, self.ends = "", None
        if _index(STANDBY_INTERFACE):
            run_program("ip", "link", "delete", STANDBY_INTERFACE)

    def _ensure_interface(self, spec: StandbySpec, common_key: Path) -> Settings:
        """Return its settings."""
        key_path, key = self._key(common_key, is_first=spec.is_first)
        _, peer_key = self._key(common_key, is_first=not spec.is_first)
        peer = Peer(peer_key, f"{spec.peer_address}:{STANDBY_PORT}", KEEPALIVE_S)
        wanted = Settings(key, STANDBY_PORT, 0, [peer])
        if not _index(STANDBY_INTERFACE):
            wireguard.create(STANDBY_INTERFACE)
        address = f"{ADDRESSES[spec.is_first]}/30"
        if (STANDBY_INTERFACE, address) not in held_addresses():
            run_program("ip", "address", "replace", address, "dev", STANDBY_INTERFACE)
        with Netlink() as kernel:
            link = kernel.link(STANDBY_INTERFACE)
        if not (link and link.is_up):
            run_program("ip", "link", "set", STANDBY_INTERFACE, "up")
        held = wireguard.read(STANDBY_INTERFACE)
        # WireGuard learns of a peer's new address before the spec does.
        has_moved = wanted == self._wanted and _identity(held) == _identity(wanted)
        if held != wanted and not has_moved:
            wireguard.configure(STANDBY_INTERFACE, held, wanted, key_path)
            held = wanted
        self._wanted = wanted
        return held

    def _ensure_rules(self, spec: StandbySpec, copies: Copies | None, *, is_active: bool) -> None:
        rules = rules_text(spec.number, _index(spec.addresses[0][0]), copies)
        if rules != self._rules or not self._table.is_intact():
            self._table.install(rules + active_element() * is_active)
            self._rules = rules

    def _key(self, common_key: Path, *, is_first: bool) -> tuple[Path, str]:
        """Return the file of one end's private key, and its public key. Both gateways derive both."""
        end = "first" if is_first else "second"
        path = self._folder / f"{common_key.stem}-{end}.key"
        if path not in self._public_keys:
            key = hashlib.blake2s(common_key.read_bytes(), person=end.encode()).digest()
            replace_text(path, base64.b64encode(key).decode())
            self._public_keys[path] = wireguard.public_key(path)
        return path, self._public_keys[path]


def _identity(settings: Settings) -> tuple[str, int, list[str]]:
    return settings.public_key, settings.port, [peer.key for peer in settings.peers]


def _index(name: str) -> int:
    """Return 0 for an interface that does not exist."""
    with Netlink() as kernel:
        link = kernel.link(name)
    return link.index if link else 0

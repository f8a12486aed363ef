"""Two gateways of one site: the one that holds the site's addresses does the work, the other waits.

keepalived moves the addresses (VRRP, RFC 5798), without the portal. Who has taken over stays at work when the other
one returns: going back would interrupt the site a second time. So both have the same priority, until one is in better
health; see ``health.py``.

Both need the same key for their tunnels, so that the far end sees nothing but a peer that has moved. Each works it out
from its own private key and the other's public one (X25519): no secret leaves a device.
"""

import base64
import hashlib
import re
import shutil
from collections.abc import Collection
from ipaddress import ip_interface
from pathlib import Path
from typing import Final

from apps.wan.formats.gateway_spec import StandbySpec
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.engine.addresses import of_version, version_of
from apps.wan.standby.agent.advertisement_rules import ADVERTISE_S
from apps.wan.standby.agent.tunnel import StandbyTunnel
from nfvportal.agent.files import replace_text
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import run_program
from nfvportal.datapath.linux.daemons import Daemon
from nfvportal.datapath.linux.neighbours import announce_address
from nfvportal.datapath.linux.sysctls import ensure_sysctl
from nfvportal.datapath.linux.uplinks import held_addresses

COMMAND: Final = "keepalived --vrrp --use-file={}.conf --pid={}.pid --vrrp_pid={}-vrrp.pid"
# With all scores it stays below 100, the lowest of older agents, which therefore never lose to a newer one.
BASE_PRIORITY: Final = 10
# Else the kernel would remove an interface's own address together with the site's.
PROMOTE: Final = "net/ipv4/conf/all/promote_secondaries"
TRACKED: Final = "  track_script {\n    agent\n  }\n  track_file {\n    uplinks weight 1\n  }\n"
ALONE: Final = "# The site has no other gateway.\n"
# Without dynamic_interfaces, keepalived exits if the interface of any address is missing, such as a late modem.
SETTINGS: Final = """\
global_defs {{
  dynamic_interfaces
  script_user root
}}
{tracking}vrrp_instance site {{
  version 3
  state BACKUP
  preempt_delay {preempt_s}
{tracked}  interface {interface}
  mcast_src_ip {own}
  virtual_router_id {number}
  priority {priority}
  advert_int {advertise_s}
  garp_master_delay 1
  garp_master_refresh 10
  virtual_ipaddress {{
    {first}
  }}
  virtual_ipaddress_excluded {{
    {others}
  }}
}}
"""


class Vrrp:
    """This gateway's part. Its calls wait for commands.

    Attributes:
        tracking: keepalived's settings of a ``Watchdog``.
        address: its own IPv4 address on the first interface; empty if it has none.
        is_active: whether this gateway shall do the site's work; always where it is the only one.
        public_key: for the other one; empty until this one is ready for it.
        key_path: of the private key that tunnels shall have.
        tunnel: to the other gateway.
    """

    def __init__(self, state_dir: Path) -> None:
        self.address = self.tracking = ""
        self.is_active, self.public_key = True, ""
        self.key_path = self._alone_path = state_dir / "wireguard.key"
        self.tunnel = StandbyTunnel(state_dir)
        self._folder = state_dir
        self._daemon = Daemon("keepalived", state_dir, COMMAND, can_reload=True, is_urgent=True)

    def reconcile(
        self, spec: StandbySpec | None, pairs: Collection[PairSpec] = (), needs_dnsmasq: bool = False
    ) -> None:
        """Take part, if this device could carry these site pairs; or leave.

        Raises:
            InvalidInputError: the device lacks something; says what.
        """
        try:
            if spec is None:
                self._leave()
            else:
                self._take_part(spec, pairs, needs_dnsmasq)
        except OSError as error:
            raise InvalidInputError("standby", str(error)) from error

    def _take_part(self, spec: StandbySpec, pairs: Collection[PairSpec], needs_dnsmasq: bool) -> None:
        held, before = held_addresses(), self._daemon.settings
        # Until the first one has told its key it holds the addresses without a word: the second would take them too.
        self.is_active = spec.addresses[0] in held if before or spec.peer_key else spec.is_first
        self.key_path = self._common_key(spec.peer_key) if spec.peer_key else self._alone_path
        ensure_sysctl(PROMOTE, "1")
        if spec.addresses[0] in held and self._daemon.is_running:
            _restore_addresses(spec, held, before)
        elif not self.is_active and before:
            _release_addresses(spec, held)
        # Before keepalived starts, even if it does with its former settings.
        own = _own_addresses(spec.addresses[0], held - set(spec.addresses))
        self.tunnel.reconcile(spec, self.key_path, own[0] if own else "", is_active=self.is_active)
        try:
            _check_programs(pairs, needs_dnsmasq)
            source = _source(spec, held - set(spec.addresses))
        except InvalidInputError:
            self._daemon.reconcile(
                before
            )  # after a power cut, one provider that is late must not keep the site down
            raise
        self.address = source if version_of(source) == 4 else ""
        if spec.is_first or spec.peer_key:
            self._daemon.reconcile(_settings(spec, source, self.tracking))
            self.public_key = (
                self.public_key or _openssl("pkey", "-pubout", "-in", self._own_key()).split("\n")[1]
            )

    def _leave(self) -> None:
        """End keepalived, which takes the addresses along; a gateway that was left alone gets them back."""
        self.is_active, self.public_key, self.key_path = True, "", self._alone_path
        settings = self._daemon.settings
        self._daemon.reconcile("")
        self.tunnel.remove()
        if settings.startswith(ALONE):
            lines = [f"address replace {place}" for place in re.findall(r"\S+ dev \S+", settings)]
            run_program("ip", "-force", "-batch", "-", text="\n".join(lines))

    def _own_key(self) -> str:
        path = self._folder / "twin.key"
        if not path.exists():
            replace_text(path, _openssl("genpkey", "-algorithm", "X25519"))
        return str(path)

    def _common_key(self, peer_key: str) -> Path:
        """Return the file with the key that both have."""
        path = self._folder / f"wireguard-{hashlib.blake2s(peer_key.encode(), digest_size=8).hexdigest()}.key"
        if not path.exists():
            peer, secret = self._folder / "twin.peer", self._folder / "twin.secret"
            peer.write_text(f"-----BEGIN PUBLIC KEY-----\n{peer_key}\n-----END PUBLIC KEY-----\n")
            replace_text(secret, "")
            _openssl(
                "pkeyutl", "-derive", "-inkey", self._own_key(), "-peerkey", str(peer), "-out", str(secret)
            )
            key = hashlib.blake2s(secret.read_bytes(), person=b"tunnels").digest()
            secret.unlink()
            replace_text(path, base64.b64encode(key).decode())
        return path


def _restore_addresses(spec: StandbySpec, held: Collection[tuple[str, str]], settings: str) -> None:
    """Add the active gateway's missing addresses: keepalived does not return them to a re-created interface."""
    configured = {interface for interface, _ in held}
    missing = [
        (interface, address)
        for interface, address in spec.addresses
        if (interface, address) not in held
        and interface in configured
        and f" {address} dev {interface} " in settings
    ]
    for interface, address in missing:
        run_program("ip", "address", "replace", address, "dev", interface)
        if spec.addresses[0] not in held_addresses():  # the other gateway has just taken over
            run_program("ip", "address", "flush", "dev", interface, "to", str(ip_interface(address).ip))
            return
        announce_address(interface, str(ip_interface(address).ip))


def _release_addresses(spec: StandbySpec, held: Collection[tuple[str, str]]) -> None:
    """Delete the idle gateway's shared addresses: keepalived does not know of those that were restored."""
    for interface, address in spec.addresses[1:]:
        if (interface, address) in held and spec.addresses[0] not in held_addresses():
            run_program("ip", "address", "flush", "dev", interface, "to", str(ip_interface(address).ip))


def _check_programs(pairs: Collection[PairSpec], needs_dnsmasq: bool) -> None:
    """Find out now what would be missing when it has to take over."""
    needed = {
        "keepalived": True,
        "nft": True,
        "wg": any(not link.has_ethernet for pair in pairs for link in pair.links),
        "dnsmasq": needs_dnsmasq or any(pair.name_servers for pair in pairs),
    }
    if missing := [name for name, is_needed in needed.items() if is_needed and not shutil.which(name)]:
        raise InvalidInputError(
            "standby", f"needs the programs {', '.join(missing)} on this device: install them"
        )


def _source(spec: StandbySpec, own: Collection[tuple[str, str]]) -> str:
    """Return this gateway's own address on the first interface.

    Raises:
        InvalidInputError: an interface would be left without an address, and lose its routes.
    """
    for interface, shared in spec.addresses:
        if version_of(shared) == 4 and not _own_addresses((interface, shared), own):
            words = f"needs its own address on {interface}, in addition to the shared {shared}"
            raise InvalidInputError("standby", words)
    return _own_addresses(spec.addresses[0], own)[0]


def _own_addresses(shared: tuple[str, str], own: Collection[tuple[str, str]]) -> list[str]:
    """Return this gateway's own addresses on the interface of a shared one, of the same IP version."""
    found = of_version(version_of(shared[1]), sorted(address for name, address in own if name == shared[0]))
    return [str(ip_interface(address).ip) for address in found]


def _settings(spec: StandbySpec, source: str, tracking: str) -> str:
    """Return keepalived's settings. Only the first interface's carrier causes a takeover at once."""
    first, *others = (f"{address} dev {interface} no_track" for interface, address in spec.addresses)
    return ("" if spec.peer_key else ALONE) + SETTINGS.format(
        interface=spec.addresses[0][0],
        own=source,
        number=spec.number,
        priority=BASE_PRIORITY,
        preempt_s=spec.preempt_s,
        tracking=tracking,
        tracked=TRACKED if tracking else "",
        advertise_s=ADVERTISE_S,
        first=first,
        others="\n    ".join(others),
    )


def _openssl(*words: str) -> str:
    return run_program("openssl", *words)

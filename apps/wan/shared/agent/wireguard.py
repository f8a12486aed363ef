"""Creates, reads and configures WireGuard interfaces, in the kernel or with ``wireguard-go``."""

import logging
import os
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from nfvportal.agent.files import replace_text
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import CommandTimeoutError, at_normal_priority, run_program
from nfvportal.datapath.linux.daemons import start_outside

logger = logging.getLogger(__name__)
# Threads of wireguard-go that may run at once, also on fewer CPUs. One that waits for its socket keeps its turn
# for up to 20 ms, and a full tunnel has such a reader and such a writer. With no turn left, its link seems to fail.
LEAST_THREADS: Final = 4
ALL_ADDRESSES: Final = frozenset({"0.0.0.0/0", "::/0"})


@dataclass(frozen=True, slots=True)
class Peer:
    """The other end of a tunnel; ``endpoint`` is its address and port, or empty."""

    key: str
    endpoint: str = ""
    keepalive_s: int = 0
    allowed: frozenset[str] = ALL_ADDRESSES
    has_preshared_key: bool = False
    handshake_at_s: float = field(default=0.0, compare=False)
    received_bytes: int = field(default=0, compare=False)
    sent_bytes: int = field(default=0, compare=False)


@dataclass(frozen=True, slots=True)
class Settings:
    """The WireGuard settings of an interface."""

    public_key: str = ""
    port: int = 0
    mark: int = 0
    peers: list[Peer] = field(default_factory=list)


def create(name: str, *, is_urgent: bool = True) -> None:
    """Create an interface, in the kernel if it has WireGuard. In user space, an urgent one has real-time priority.

    Raises:
        InvalidInputError: the device has neither implementation.
        CommandTimeoutError: the kernel has not answered yet.
    """
    try:
        run_program("ip", "link", "add", name, "type", "wireguard")
    except CommandTimeoutError:
        raise  # the module may still be loading, and the tunnel would stay in user space
    except OSError:
        threads = max(LEAST_THREADS * is_urgent, len(os.sched_getaffinity(0)))
        command = ["env", f"GOMAXPROCS={threads}", "wireguard-go", name]
        try:
            start_outside(
                name, *(command if is_urgent else at_normal_priority(*command)), is_urgent=is_urgent
            )
        except OSError as error:
            logger.warning("cannot create %s: %s", name, error)
            words = "tunnels need a kernel with WireGuard on this device, or wireguard-go and /dev/net/tun"
            raise InvalidInputError("", words) from error


def public_key(key_path: Path) -> str:
    """Return the public key of a private one, which is generated if the file does not exist."""
    if not key_path.exists():
        replace_text(key_path, _wg("genkey"))
    return _wg("pubkey", text=key_path.read_text()).strip()


def read_all() -> dict[str, Settings]:
    """Return the settings of all interfaces, with one command."""
    return _parse(_dump("all"))


def read(name: str) -> Settings:
    """Return the settings of one interface."""
    return _parse(f"{name}\t{line}" for line in _dump(name)).get(name, Settings())


def _dump(name: str) -> list[str]:
    try:
        return _wg("show", name, "dump").splitlines()
    except OSError:
        raise OSError(
            "wg show failed"
        ) from None  # the original error may quote the output, with private keys


def _parse(lines: Iterable[str]) -> dict[str, Settings]:
    found = {}
    for line in lines:
        match ["" if value in ("(none)", "off") else value for value in line.split("\t")]:
            case [name, _, key, port, mark]:
                found[name] = Settings(key, int(port), int(mark or "0", 16))
            case [name, key, preshared, endpoint, allowed, handshake, received, sent, keepalive]:
                prefixes = frozenset(allowed.split(","))
                traffic = float(handshake), int(received), int(sent)
                peer = Peer(key, endpoint, int(keepalive or 0), prefixes, bool(preshared), *traffic)
                found[name].peers.append(peer)
    return found


def configure(name: str, held: Settings, wanted: Settings, key_path: Path) -> None:
    """Apply settings. The peer is added again, which starts a handshake and forgets the cached source address."""
    words = ["fwmark", str(wanted.mark)]
    if wanted.port != held.port:
        words += ["listen-port", str(wanted.port)]
    words += [word for peer in held.peers for word in ("peer", peer.key, "remove")]
    # Through a pipe, as wg-quick does it: AppArmor on Ubuntu lets wg open files in /etc/wireguard only.
    _wg("set", name, "private-key", "/dev/stdin", *words, text=key_path.read_text())
    for peer in wanted.peers:
        words = ["allowed-ips", ",".join(sorted(peer.allowed)), "persistent-keepalive", str(peer.keepalive_s)]
        _wg("set", name, "peer", peer.key, *words, *(("endpoint", peer.endpoint) if peer.endpoint else ()))


def listen(name: str, held: Settings, private_key: str, port: int, mark: int = 0) -> None:
    """Give an interface its key, port and mark. What it has already is not set again, which would lose packets."""
    if held.public_key != _wg("pubkey", text=private_key).strip():
        _wg("set", name, "private-key", "/dev/stdin", text=private_key)
    if (held.port, held.mark) != (port, mark):
        _wg("set", name, "fwmark", str(mark), "listen-port", str(port))


def peer_set(name: str, key: str, allowed: Collection[str], endpoint: str = "") -> None:
    """Add a peer, or change it without ending its session."""
    place = ("endpoint", endpoint) if endpoint else ()
    _wg("set", name, "peer", key, "allowed-ips", ",".join(sorted(allowed)), *place)


def peers_remove(name: str, keys: Collection[str]) -> None:
    """Remove some peers. The sessions of the others stay."""
    if keys:
        _wg("set", name, *(word for key in keys for word in ("peer", key, "remove")))


def peers_add(name: str, allowed: Mapping[str, str]) -> None:
    """Add peers by their keys, each with one prefix. The sessions of the others stay."""
    if allowed:
        text = "".join(f"[Peer]\nPublicKey={key}\nAllowedIPs={prefix}\n" for key, prefix in allowed.items())
        _wg("addconf", name, "/dev/stdin", text=text)


def change_port(name: str) -> None:
    """Move an interface to a random source port. Its session stays."""
    _wg("set", name, "listen-port", "0")


def _wg(*words: str, text: str = "") -> str:
    return run_program("wg", *words, text=text)

"""What our tables of nftables have in common. Each exists once for a version of IP."""

import threading
from collections.abc import Collection, Iterator, Sequence
from ipaddress import IPv4Address, IPv6Address
from typing import Final

from apps.wan.agent.commands import run_command
from apps.wan.engine.traffic_classes import Match, ranges_of
from apps.wan.formats.gateway_spec import GatewayLink
from nfvportal.linux.nft_state import fingerprints, generation
from nfvportal.linux.repairs import record_repair

# Version of IP -> what nft calls it.
FAMILIES: Final = {4: "ip", 6: "ip6"}
INSTALL_ATTEMPTS: Final = 3


class NftTable:
    """Keeps the tables of one name, in any family, as they were installed. Thread-safe; errors as of ``run_command``.

    While no program changes nftables, a check is one netlink request.

    Args:
        volatile: sets whose elements the caller changes by other means than ``update``.
    """

    def __init__(self, name: str, volatile: Collection[str] = ()) -> None:
        self._name, self._volatile = name, volatile
        self._lock = threading.RLock()
        self._text = ""
        self._installed: dict[str, int] = {}
        self._checked_generation = -1

    def ensure(self, text: str) -> bool:
        """Make the kernel hold the tables of a text, none if it is empty; return whether they were replaced."""
        with self._lock:
            if text == self._text and self.is_intact():
                return False
            self.install(text)
            return True

    def is_intact(self) -> bool:
        """Whether the kernel holds exactly what was last installed."""
        with self._lock:
            current = generation()
            if bool(self._text) != bool(self._installed):
                return False
            if current != self._checked_generation and self._read() != self._installed:
                return False
            self._checked_generation = current
            return True

    def install(self, text: str) -> None:
        """Replace the tables in one transaction, which also empties their dynamic sets."""
        with self._lock:
            is_repair = bool(text and self._text) and not self.is_intact()
            for _ in range(INSTALL_ATTEMPTS):
                before = generation()
                tables = (f"table {family} {self._name}" for family in self._read())
                script = "".join(f"add {table}\ndelete {table}\n" for table in tables) + text
                if script:
                    nft("-f", "-", text=f"{script}\n")
                self._text, self._installed = text, self._read()
                if generation() <= before + 1:  # else what was read may include another program's change
                    break
            if is_repair:
                record_repair(f"nftables table {self._name}")

    def update(self, commands: str) -> None:
        """Change the tables in place. The caller must repeat this whenever ``ensure`` has replaced them."""
        with self._lock:
            self.ensure(self._text)
            nft("-f", "-", text=f"{commands}\n")
            self._installed = self._read()

    def _read(self) -> dict[str, int]:
        return fingerprints(self._name, self._volatile) if generation() else {}


def nft(*words: str, text: str = "") -> str:
    """Return what nft prints; errors as of ``run_command``."""
    return run_command("nft", *words, text=text, packages="nftables")


def has_table(name: str) -> bool:
    """Whether nft holds a table; without nft there is none."""
    return bool(generation() and fingerprints(name))


def place_of(link: GatewayLink, version: int = 4) -> str:
    """Return how nft knows packets that leave by a link: interface and gateway."""
    return f'"{link.interface}" . {link.peer_of(version)}'


def matches_of(matches: Collection[Match], version: int = 4) -> Iterator[str]:
    """Yield what nft matches; a server's answers are known as its requests are."""
    family, address = FAMILIES[version], IPv6Address if version == 6 else IPv4Address
    if dscp := ranges_of(matches, "dscp"):
        yield f"{family} dscp {{ {_words(dscp)} }}"
    for end in ("d", "s"):
        if udp := ranges_of(matches, "udp"):
            yield f"udp {end}port {{ {_words(udp)} }}"
        if tcp := ranges_of(matches, "tcp"):
            yield f"tcp {end}port {{ {_words(tcp)} }}"
        if prefixes := ranges_of(matches, "prefix6" if version == 6 else "prefix"):
            yield f"{family} {end}addr {{ {_words([(address(first), address(last)) for first, last in prefixes])} }}"


def _words(ranges: Sequence[tuple[object, object]]) -> str:
    return ", ".join(f"{first}-{last}" if last != first else str(first) for first, last in ranges)

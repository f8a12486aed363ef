"""Keeps nftables tables as a feature wants them, and writes the parts that such tables have in common."""

import threading
from collections.abc import Collection, Iterable
from typing import Final

from nfvportal.datapath.linux.commands import run_program
from nfvportal.datapath.linux.nft_state import fingerprints, generation, table_dormancy
from nfvportal.datapath.linux.numbers import Hook
from nfvportal.datapath.linux.repairs import record_repair

# Version of IP -> what nft calls it.
FAMILIES: Final = {4: "ip", 6: "ip6"}
# How the names of the guard's tables begin, and those of its chains in other tables.
GUARD_TABLES, GUARD_CHAINS = "nfvportal_guard_", "guard_"
# How the names of chains begin that only supervise the diversion by our netdev chains.
DIVERSION_CHAINS: Final = "diversion_"
# The same of chains that only choose between equivalent paths, by chance, by load or from a cache.
BALANCING_CHAINS: Final = "balancing_"
INSTALL_ATTEMPTS: Final = 3
# The first rules after a boot wait for a dozen kernel modules, on a machine that is starting everything else.
NFT_TIMEOUT_S: Final = 60.0


class NftTable:
    """Keeps the tables of one name, in any family, as they were installed. Thread-safe; errors as of ``run_program``.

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
                tables = (f"table {family} {name}" for family, name in table_dormancy() if name == self._name)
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
    """Return what nft prints; errors as of ``run_program``."""
    return run_program("nft", *words, text=text, timeout_s=NFT_TIMEOUT_S)


def has_table(name: str) -> bool:
    """Whether nft holds a table; without nft there is none."""
    return any(table == name for _, table in table_dormancy())


def chain(name: str, hook: Hook | str, *rules: str) -> str:
    """Return a chain; a regular one has an empty ``hook``. Empty rules are left out."""
    return "\n".join(filter(None, [f"chain {name} {{", str(hook), *rules, "}"]))


def named_set(name: str, kind: str, elements: Collection[str]) -> str:
    """Return a named set, which may be empty."""
    listed = f"elements = {{ {', '.join(sorted(set(elements)))} }}\n" if elements else ""
    return f"set {name} {{\ntype {kind}\n{listed}}}"


def listed(elements: Iterable[str]) -> str:
    """Return an anonymous set, which must not be empty."""
    return "{ " + ", ".join(sorted(set(elements))) + " }"


def quoted(interfaces: Iterable[str]) -> str:
    """Return an anonymous set of interface names."""
    return listed(f'"{name}"' for name in interfaces)

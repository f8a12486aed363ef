"""The guard: nftables tables that keep a device closed while a feature's own tables are missing.

They are missing from power-on until the agent has applied its roles, and after ``nft flush ruleset``. So each guard
table is also a file with the netlink transaction that creates it. ``nfvportal-guard.service`` writes these files to a
socket that systemd holds, before the network comes up. That needs neither ``nft`` nor Python, and a flush skips tables
that belong to an open socket.

A guard table is always in force, so it must pass everything that the feature's own tables pass.
"""

import re
import threading
from pathlib import Path
from typing import Final

from nfvportal.agent.files import replace_bytes, replace_text
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.nft_batch import copy_batch
from nfvportal.datapath.linux.nft_state import contents
from nfvportal.datapath.linux.nftables import (
    GUARD_CHAINS,
    GUARD_TABLES,
    NFT_TIMEOUT_S,
    NftTable,
    chain,
    has_table,
)
from nfvportal.datapath.linux.numbers import GUARD_CHECK, GUARD_WITNESS, GUARD_WITNESS_END, WITNESS_BIT
from nfvportal.datapath.linux.repairs import record_repair

SERVICE: Final = "nfvportal-guard.service"
# Beside the roles' state directories. It exists only where the service is installed.
FOLDER: Final = "guard"
# systemd closes the socket before the machine is off, so a shutdown replaces the tables with ones that have no owner.
SUFFIX, SHUTDOWN_SUFFIX = ".batch", ".shutdown"
# The service loads the files of all features.
_loading: Final = threading.Lock()


class Guard:
    """The guard tables of one feature. Methods block.

    Args:
        state_dir: of the role.

    Attributes:
        table: the name that the tables must have.
    """

    def __init__(self, state_dir: Path, feature: str) -> None:
        self.table = f"{GUARD_TABLES}{feature}"
        self._batch = state_dir.parent / FOLDER / f"{feature}{SUFFIX}"
        self._at_shutdown, self._source = map(self._batch.with_suffix, (SHUTDOWN_SUFFIX, ".nft"))

    def ensure(self, text: str) -> None:
        """Make the kernel hold the tables of a text, now and after every boot; none if it is empty.

        Raises:
            InvalidInputError: ``nft`` is not installed.
            OSError: the tables could not be stored or loaded.
        """
        if not self._batch.parent.is_dir() or not (text or self._batch.exists()):
            return
        is_stored = self._source.exists() and self._source.read_text() == text
        if is_stored and has_table(self.table):
            return
        with _loading:
            self._source.unlink(missing_ok=True)
            self._replace(text)
            if text:
                replace_text(self._source, text)
            else:
                self._at_shutdown.unlink()
                self._batch.unlink()
        if is_stored:
            record_repair(f"nftables table {self.table}")

    def _replace(self, text: str) -> None:
        """Let ``nft`` compile the text into dormant tables, which see no packets, and have the service load a copy."""
        name = f"{self.table}_draft"
        draft = NftTable(name)
        try:
            draft.install(
                re.sub(rf"^(table \w+) {self.table} {{", rf"\1 {name} {{ flags dormant;", text, flags=re.M)
            )
            wanted = contents(name)
            owned, ownerless = (copy_batch(name, self.table, is_owned=each) for each in (True, False))
            if not draft.is_intact():
                raise OSError(f"another program changed the table {name}")
        finally:
            draft.install("")
        replace_bytes(self._batch, owned)
        replace_bytes(self._at_shutdown, ownerless)
        run_command(["systemctl", "restart", SERVICE], timeout_s=NFT_TIMEOUT_S)
        if contents(self.table) != wanted:
            raise OSError(f"{SERVICE} did not load the table {self.table}")


def witness_chains() -> str:
    """Return chains for a feature's own ``inet`` table, by which ``unwitnessed_drop`` knows that the table exists.

    No rule can look into another table, so packets carry a bit of the mark from the first chain to the second.
    """
    return "\n".join(
        (
            chain(f"{GUARD_CHAINS}witness", GUARD_WITNESS, f"meta mark set meta mark | {WITNESS_BIT:#x}"),
            chain(
                f"{GUARD_CHAINS}witness_end",
                GUARD_WITNESS_END,
                f"meta mark set meta mark & {0xFFFF_FFFF ^ WITNESS_BIT:#x}",
            ),
        )
    )


def unwitnessed_drop(reason: str, *matches: str) -> str:
    """Return a guard chain that drops matching packets in postrouting while ``witness_chains`` are missing."""
    drops = (f'{match} drop comment "{reason}"' for match in matches)
    return chain("unwitnessed", GUARD_CHECK, f"meta mark & {WITNESS_BIT:#x} != 0 accept", *drops)

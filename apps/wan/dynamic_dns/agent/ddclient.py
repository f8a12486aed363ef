"""One update of a DNS name by ddclient, through one line."""

import re
import textwrap
from pathlib import Path
from typing import Final

from apps.wan.formats.remote_spec import NSUPDATE, DynamicName
from nfvportal.agent.files import replace_text
from nfvportal.datapath.linux.commands import require_program, run_program
from nfvportal.datapath.linux.nftables import NftTable, chain
from nfvportal.datapath.linux.numbers import DYNAMIC_DNS_NAT, DYNAMIC_DNS_STEERING

TABLE: Final = "nfvportal_wan_dynamic_dns"
# ddclient cannot choose a line, so rules recognise its packets by this group, which no system allocates.
GROUP_ID: Final = 0x4E440000
TTL_S, TIMEOUT_S = 10, 10
MAX_ERROR_LENGTH: Final = 200


class Ddclient:
    """Its calls wait for commands. Its cache spares the provider updates that change nothing."""

    def __init__(self, folder: Path) -> None:
        self._table = NftTable(TABLE)
        self._config, self._cache, self._key = (
            folder / f"ddclient.{each}" for each in ("conf", "cache", "key")
        )

    def steer(self, mark: int, local: str = "") -> None:
        """Send its packets through the line with a mark, apart from those to a set of local prefixes. 0: no rules."""
        own = f"meta skgid {GROUP_ID}"
        steering = f"{own} fib daddr type != local {local} meta mark set {mark:#x}"
        chains = (
            chain("steer", DYNAMIC_DNS_STEERING, steering),
            chain("translate", DYNAMIC_DNS_NAT, f"{own} meta mark {mark:#x} masquerade"),
        )
        self._table.ensure("\n".join([f"table ip {TABLE} {{", *chains, "}\n"]) if mark else "")

    def update(self, name: DynamicName, address: str) -> str:
        """Give a name an address, or without one what ``address_url`` sees; return it.

        Raises:
            InvalidInputError: a program is missing.
            OSError: the update failed.
        """
        for program in ("ddclient", *["nsupdate"] * (name.protocol == NSUPDATE)):
            require_program(program)
        key = f'key "{name.login}" {{ algorithm hmac-sha256; secret "{name.password}"; }};\n'
        replace_text(self._key, key if name.protocol == NSUPDATE else "")
        replace_text(self._config, self._settings(name, address))
        group = "setpriv", f"--regid={GROUP_ID}", "--clear-groups"
        options = ["-daemon=0", "-foreground", "-file", str(self._config), "-cache", str(self._cache)]
        if name.protocol == NSUPDATE:
            # In the file, ddclient 3.10 checks these by the limits of a random protocol, and may raise the TTL.
            options += ["-host", name.name, "-options", f"ttl={TTL_S},zone={name.name.partition('.')[2]}"]
        # It reports most failures only in words, on either stream.
        output = run_program(
            "sh", "-c", '"$@" 2>&1 || true', "sh", *group, "ddclient", *options, timeout_s=4 * TIMEOUT_S
        )
        cached = self._cache.read_text() if self._cache.exists() else ""
        found = re.search(r"\bip(?:v4)?=([\d.]+)", cached)
        if found and not re.search("FAILED|FATAL|unable to determine", output) and address in ("", found[1]):
            return found[1]
        self.forget()  # or it would wait minutes before the next attempt
        if "unable to determine" in output:
            raise OSError(f"the address lookup {name.address_url} gives no address")
        words = re.sub(
            r"\b(FAILED|FATAL|WARNING):|.*failed closing.*", "", output.replace(name.password, "…")
        )
        raise OSError(
            textwrap.shorten(words, MAX_ERROR_LENGTH, placeholder=" …") or "ddclient gave no reason"
        )

    def forget(self) -> None:
        """Remove the files, so that the next update is sent."""
        for path in (self._config, self._cache, self._key):
            path.unlink(missing_ok=True)

    def _settings(self, name: DynamicName, address: str) -> str:
        values = {"use": "ip", "ip": address} if address else {"use": "web", "web": name.address_url}
        values |= {"ssl": "yes", "timeout": str(TIMEOUT_S), "protocol": name.protocol}
        values |= dict.fromkeys(("min-interval", "min-error-interval"), "0")  # the caller paces the attempts
        if name.protocol == NSUPDATE:
            values |= {"login": "nsupdate", "password": str(self._key)}
        else:
            values |= {"login": name.login, "password": name.password}
        lines = (f"{key}='{value}'" for key, value in (values | {"server": name.server}).items())
        return "\n".join([*lines, name.name, ""])

"""An instance of BIRD 2, and its control socket."""

import re
import socket
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import ip_network
from pathlib import Path
from typing import Final

from nfvportal.datapath.linux.commands import find_program
from nfvportal.datapath.linux.daemons import Daemon

COMMAND: Final = "{program} -c {{}}.conf -P {{}}.pid -s {{}}.ctl"
TIMEOUT_S: Final = 2.0
_ROUTE: Final = re.compile(r"^(\S+/\d+)? +\w+ \[(\w+) .*(?:\n\s+via (\S+) on (\S+))?", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class LearnedRoute:
    """A route from the BIRD protocol ``session``; ``via`` is empty if it has no usable next hop."""

    prefix: str
    session: str
    via: str
    interface: str


@dataclass(frozen=True, slots=True)
class Session:
    """The state of a BGP session. ``revision`` changes whenever its routes do."""

    is_established: bool
    error: str
    filtered_count: int
    revision: str


class Bird:
    """Runs and queries BIRD. All calls block, and raise ``OSError`` if it is missing or does not respond.

    Args:
        name: of the instance's files.
        prefix: how the names of its BGP protocols begin.
    """

    def __init__(self, state_dir: Path, name: str = "bird2", prefix: str = "lan_") -> None:
        self._folder, self._name, self._prefix = state_dir, name, prefix

    def ensure(self, text: str) -> None:
        """Run it with a configuration, keeping the sessions that do not change; stop it if that is empty."""
        command = COMMAND.format(program=find_program("bird")) if text else "bird"
        path = self._folder / f"{self._name}.conf"
        if text and not path.exists():
            path.touch(mode=0o600)  # it may hold passwords
        Daemon(self._name, self._folder, command, can_reload=True).reconcile(text)

    def sessions(self) -> dict[str, Session]:
        """Return the BGP sessions by name."""
        return {
            block.split()[0]: Session(
                is_established=_value("BGP state: +(.*)", block) == "Established",
                error=_value("Last error: +(.*)", block),
                filtered_count=int(_value(r"(\d+) filtered", block) or 0),
                revision=" ".join(re.findall(f"^{self._prefix}.*|Import (?:updates|withdraws):.*", block)),
            )
            for block in re.split(r"\n(?=\S)", self.query("show protocols all"))
            if block.startswith(self._prefix)
        }

    def routes(self) -> list[LearnedRoute]:
        """Return the routes that passed the import filters, the best one of each prefix first."""
        return list(_routes(self.query("show route where source = RTS_BGP")))

    def filtered(self, session: str) -> list[str]:
        """Return the prefixes that a session's import filter rejected."""
        return [route.prefix for route in _routes(self.query(f"show route filtered protocol {session}"))]

    def query(self, command: str) -> str:
        """Return the output of a command, without the reply codes."""
        with socket.socket(socket.AF_UNIX) as control, control.makefile(errors="replace") as replies:
            control.settimeout(TIMEOUT_S)
            control.connect(str(self._folder / f"{self._name}.ctl"))
            replies.readline()  # the greeting
            control.sendall(f"{command}\n".encode())
            lines: list[str] = []
            for line in replies:
                if line.startswith(("8", "9")):
                    raise OSError(f"BIRD rejected `{command}`: {line[5:].strip()}")
                if re.match(r"\d{4} ", line):
                    return "".join(lines)
                lines.append(line[1:] if line.startswith(" ") else line[5:])
        raise OSError("BIRD closed its control socket")


def _routes(text: str) -> Iterator[LearnedRoute]:
    prefix = ""
    for named, session, via, interface in _ROUTE.findall(text):
        prefix = str(ip_network(named)) if named else prefix  # only the first route of a prefix names it
        yield LearnedRoute(prefix, session, via, interface)


def _value(pattern: str, text: str) -> str:
    return found[1].strip() if (found := re.search(pattern, text)) else ""

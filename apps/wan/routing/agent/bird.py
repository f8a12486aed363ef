"""The gateway's own instance of BIRD 2: its configuration and its control socket.

It only speaks BGP. It has no kernel protocol and binds to single addresses, so it leaves other routing daemons alone.
"""

import re
import socket
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from ipaddress import ip_network
from pathlib import Path
from typing import Final

from apps.wan.formats.gateway_spec import Neighbour
from apps.wan.shared.engine.addresses import EVERYWHERE, of_version, version_of
from apps.wan.shared.engine.site_prefixes import MIN_LENGTH, PRIVATE
from nfvportal.datapath.linux.commands import find_program
from nfvportal.datapath.linux.daemons import Daemon

COMMAND: Final = "{program} -c {{}}.conf -P {{}}.pid -s {{}}.ctl"
TIMEOUT_S: Final = 2.0
MAX_FILTERED_LISTED: Final = 100
# BIRD keeps rejected routes so that they can be listed, and only the receive limit counts those.
MAX_RECEIVED: Final = 10_000
# For sessions on an interface without an IPv4 address.
FALLBACK_ROUTER_ID: Final = "169.254.255.254"
SESSION: Final = """\
protocol bgp {name} {{
  router id {peering.router_id};
  local {peering.local} as {neighbour.local_as};
  neighbor {neighbour.address} as {neighbour.remote_as};
  direct;
  strict bind;
  hold time 30;
  connect delay time 1;
  connect retry time 5;
  error wait time 5, 60;
  {password}
  ipv{version} {{
    import where net.len >= {min_length} && {allowed};
    import keep filtered;
    import limit {neighbour.max_prefixes} action restart;
    receive limit {max_received} action restart;
    export filter {{
      if source != RTS_STATIC{without_default} then reject;
      {demotions}
      accept;
    }};
    next hop self;
  }};
}}"""
_ROUTE: Final = re.compile(r"^(\S+/\d+)? +\w+ \[(\w+) .*(?:\n\s+via (\S+) on (\S+))?", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Peering:
    """A neighbour with the gateway's address in its network."""

    neighbour: Neighbour
    local: str
    router_id: str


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


def session_name(address: str) -> str:
    """Return the name of a neighbour's protocol in BIRD."""
    return "lan_" + re.sub("[.:]", "_", address)


def configuration(peerings: Collection[Peering], announced: Mapping[str, int]) -> str:
    """Return BIRD's configuration; empty without neighbours.

    Args:
        announced: prefix -> by how many steps it is less preferred, by AS path or, in iBGP, local preference.
    """
    return "\n".join(_lines(peerings, announced)) + "\n" if peerings else ""


def _lines(peerings: Collection[Peering], announced: Mapping[str, int]) -> Iterator[str]:
    yield 'log syslog name "nfvportal-bird" { warning, error, remote, auth, fatal };'
    yield f"router id {FALLBACK_ROUTER_ID};\nprotocol device {{}}\nattribute int demotion;"
    for version, default in EVERYWHERE.items():
        yield f"protocol static announced{version} {{\n  ipv{version};"
        for prefix in sorted({default, *of_version(version, announced)}):
            steps = announced.get(prefix)
            yield f"  route {prefix} blackhole{f' {{ demotion = {steps}; }}' if steps else ''};"
        yield "}"
    for peering in peerings:
        neighbour, version = peering.neighbour, version_of(peering.local)
        allowed = ", ".join(f"{prefix}+" for prefix in of_version(version, neighbour.allowed or PRIVATE))
        yield SESSION.format(
            name=session_name(neighbour.address),
            peering=peering,
            neighbour=neighbour,
            version=version,
            password=f'password "{neighbour.password}";' if neighbour.password else "",
            demotions="\n      ".join(_demotions(neighbour, max(announced.values(), default=0))),
            min_length=MIN_LENGTH,
            max_received=MAX_RECEIVED,
            allowed=f"net ~ [ {allowed} ]" if allowed else "false",
            without_default="" if neighbour.announces_default else " || net.len = 0",
        )


def _demotions(neighbour: Neighbour, most: int) -> Iterator[str]:
    for step in range(1, most + 1):
        is_internal = neighbour.local_as == neighbour.remote_as
        does = f"bgp_local_pref = {100 - step}" if is_internal else f"bgp_path.prepend({neighbour.local_as})"
        yield f"if defined(demotion) && demotion >= {step} then {does};"


class Bird:
    """Runs and queries BIRD. All calls block, and raise ``OSError`` if it is missing or does not respond."""

    def __init__(self, state_dir: Path) -> None:
        self._folder = state_dir

    def ensure(self, text: str) -> None:
        """Run it with a configuration, keeping the sessions that do not change; stop it if that is empty."""
        command = COMMAND.format(program=find_program("bird")) if text else "bird"
        path = self._folder / "bird2.conf"
        if text and not path.exists():
            path.touch(mode=0o600)  # it may hold passwords
        Daemon("bird2", self._folder, command, can_reload=True).reconcile(text)

    def sessions(self) -> dict[str, Session]:
        """Return the BGP sessions by name."""
        return {
            block.split()[0]: Session(
                is_established=_value("BGP state: +(.*)", block) == "Established",
                error=_value("Last error: +(.*)", block),
                filtered_count=int(_value(r"(\d+) filtered", block) or 0),
                revision=" ".join(re.findall("^lan_.*|Import (?:updates|withdraws):.*", block)),
            )
            for block in re.split(r"\n(?=\S)", self.query("show protocols all"))
            if block.startswith("lan_")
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
            control.connect(str(self._folder / "bird2.ctl"))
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

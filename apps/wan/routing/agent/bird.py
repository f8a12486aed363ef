"""The configuration of the gateway's own instance of BIRD 2 for the LAN's routers.

It only speaks BGP. It has no kernel protocol and binds to single addresses, so it leaves other routing daemons alone.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from apps.wan.formats.gateway_spec import Neighbour
from apps.wan.shared.engine.addresses import EVERYWHERE, of_version, version_of
from apps.wan.shared.engine.site_prefixes import MIN_LENGTH, PRIVATE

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


@dataclass(frozen=True, slots=True)
class Peering:
    """A neighbour with the gateway's address in its network."""

    neighbour: Neighbour
    local: str
    router_id: str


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

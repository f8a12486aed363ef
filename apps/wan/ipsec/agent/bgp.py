"""BGP in the tunnels, by an instance of BIRD that shares no route with the LAN's routers."""

from collections.abc import Collection, Iterator
from typing import Final

from apps.wan.formats.ipsec_spec import IpsecPeer, IpsecTunnel
from apps.wan.ipsec.engine.status import MAX_LEARNED

NAME, SESSION_PREFIX = "ipsec-bird", "tunnel_"
SESSION: Final = """\
protocol bgp {name} {{
  router id {local};
  local {local} as {peer.local_as};
  neighbor {tunnel.neighbour} as {peer.remote_as};
  direct;
  strict bind;
  hold time 30;
  connect delay time 1;
  connect retry time 5;
  error wait time 2, 10;
  ipv4 {{
    import where net ~ [ {allowed} ];
    import limit {most} action restart;
    export where source = RTS_STATIC && net ~ [ {announced} ];
    next hop self;
  }};
}}"""


def session_name(tunnel: IpsecTunnel) -> str:
    """Return the name of a tunnel's protocol in BIRD."""
    return f"{SESSION_PREFIX}{tunnel.number}"


def configuration(peers: Collection[IpsecPeer]) -> str:
    """Return BIRD's configuration; empty if no peer has BGP."""
    speaking = [peer for peer in peers if peer.remote_as]
    return "\n".join(_lines(speaking)) + "\n" if speaking else ""


def _lines(peers: Collection[IpsecPeer]) -> Iterator[str]:
    yield 'log syslog name "nfvportal-ipsec-bird" { warning, error, remote, auth, fatal };'
    yield "router id 169.254.255.253;\nprotocol device {}\nprotocol static announced {\n  ipv4;"
    for prefix in sorted({prefix for peer in peers for prefix in peer.local_prefixes}):
        yield f"  route {prefix} blackhole;"
    yield "}"
    for peer in peers:
        for tunnel in peer.tunnels:
            yield SESSION.format(
                name=session_name(tunnel),
                peer=peer,
                tunnel=tunnel,
                local=tunnel.inside_address.partition("/")[0],
                allowed=", ".join(f"{prefix}+" for prefix in peer.prefixes),
                announced=", ".join(peer.local_prefixes),
                most=MAX_LEARNED,
            )

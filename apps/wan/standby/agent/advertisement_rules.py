"""The nftables rules that let only the site's other gateway take part in VRRP.

VRRP has no authentication. keepalived keeps using the LAN, and these rules copy each advertisement through the tunnel
between the gateways, and hand it to keepalived there as if it came from the LAN. So each gateway can start to ignore
plain advertisements on its own, once the other sends such copies, and the two never speak different protocols.

The copies pause while the tunnel starts, or after a firewall reload. Lest both become active then, an idle gateway
follows plain advertisements for ``GRACE_S``. A forged one can so delay a takeover, but never cause one.
"""

from dataclasses import dataclass
from typing import Final

from apps.wan.formats.gateway_spec import STANDBY_PORT
from nfvportal.datapath.linux.nftables import chain, named_set
from nfvportal.datapath.linux.numbers import VRRP_MARK, VRRP_OUTPUT, VRRP_PREROUTING

TABLE: Final = "nfvportal_wan_vrrp"
# The other gateway takes over after 3.6 times as long.
ADVERTISE_S: Final = 0.2
# WireGuard needs up to 15 s to notice that its peer has lost the session, and 5 s to repeat a handshake.
GRACE_S: Final = 20.0
_GROUP: Final = "224.0.0.18"
# Each set is a timer: it holds the protocol's number for so long after its last update.
_TIMERS_S: Final = {
    "active": 5 * ADVERTISE_S,  # this gateway has sent an advertisement
    "copied": 1.5 * ADVERTISE_S,  # one has come through the tunnel
    "heard": 10 * ADVERTISE_S,  # one was sent or accepted
    "grace": GRACE_S,
}


@dataclass(frozen=True, slots=True)
class Copies:
    """How advertisements travel between the gateways.

    Args:
        own, peer: the gateways' own addresses on the LAN.
        is_strict: whether the other gateway is known to send copies.
    """

    tunnel_index: int
    own: str
    peer: str
    is_strict: bool


def rules_text(router_id: int, lan_index: int, copies: Copies | None) -> str:
    """Return the table. Interfaces are given by their index, which changes when one is created again.

    Args:
        copies: ``None`` while there is no other gateway. This one then ignores all advertisements once it is active.
    """
    ours = f"ip protocol 112 @th,8,8 {router_id}"
    sending = f"oif {lan_index} {ours} meta mark != {VRRP_MARK:#x} {_start('active', 'heard')}"
    if copies:
        output = [
            # The kernel may choose the shared address, which the other gateway would later take for its own.
            f"udp sport {STANDBY_PORT} ip saddr set {copies.own}",
            f"{sending} dup to {_GROUP} device {copies.tunnel_index}",
        ]
        arrival = [
            *_from_tunnel(ours, lan_index, copies),
            f"iif {lan_index} {ours} goto plain" * copies.is_strict,
        ]
    else:
        output, arrival = [sending], [f"iif {lan_index} {ours} ip protocol @active drop"]
    parts = (
        *(_timer(name, timeout_s) for name, timeout_s in _TIMERS_S.items()),
        chain("output", VRRP_OUTPUT, *output),
        chain("prerouting", VRRP_PREROUTING, *arrival),
        _plain_chain(),
    )
    return "\n".join([f"table ip {TABLE} {{", *parts, "}\n"])


def active_element() -> str:
    """Return the command that covers the time until an active gateway's next advertisement, in a new table."""
    return f"add element ip {TABLE} active {{ 112 }}\n"


def _from_tunnel(ours: str, lan_index: int, copies: Copies) -> tuple[str, str]:
    """The kernel loops a multicast packet back to its own sockets, and does not send one whose TTL has dropped to 0.

    On that path it has our own source address, so that an attachment point does not take it for forwarded traffic.
    """
    loop = f"meta mark set {VRRP_MARK:#x} ip ttl set 1 ip saddr set {copies.own} dup to {_GROUP} device {lan_index}"
    restore = f"meta mark set 0 ip ttl set 255 ip saddr set {copies.peer}"
    return (
        f"iif {copies.tunnel_index} {ours} ip saddr {copies.peer} {loop} drop",
        f"meta mark {VRRP_MARK:#x} {restore} {_start('copied', 'heard', 'grace')} accept",
    )


def _plain_chain() -> str:
    return chain(
        "plain",
        "",
        "ip protocol @active drop",
        "ip protocol @copied drop",
        # A priority of 0, or a shorter interval, would make keepalived take over at once.
        "@th,16,8 0 drop",
        f"@th,32,16 != {round(100 * ADVERTISE_S)} drop",
        f"ip protocol != @heard {_start('grace')}",  # after a boot, or when the LAN returns
        f"ip protocol @grace {_start('heard')} accept",
        "drop",
    )


def _timer(name: str, timeout_s: float) -> str:
    limits = f"size 8; flags dynamic, timeout; timeout {round(1000 * timeout_s)}ms"
    return named_set(name, f"inet_proto; {limits}", ())


def _start(*timers: str) -> str:
    return " ".join(f"update @{name} {{ ip protocol }}" for name in timers)

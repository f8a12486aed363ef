"""The health of one of a site's two gateways, as a part of its VRRP priority.

Equal priorities never cause a takeover, so both gateways must get the same score for the same conditions. A standby has
no tunnels, and therefore pings. The scores rank a gateway that forwards without its agent above one without uplinks.
"""

import math
from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

from apps.wan.formats.gateway_spec import GatewaySettings
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.echo import EchoSocket
from apps.wan.shared.agent.marks import provider_mark
from apps.wan.shared.agent.uplinks import own_policy, own_uplinks
from apps.wan.shared.engine.addresses import of_version
from nfvportal.datapath.linux.netlink import Netlink

NO_CARRIER, NO_RESPONSE, UNCHECKED, WORKING = "no_carrier", "no_response", "unchecked", "working"
UPLINK_SCORES: Final = {NO_CARRIER: 0, NO_RESPONSE: 25, UNCHECKED: 45, WORKING: 50}
AGENT_SCORE: Final = 20
SILENCE_S: Final = 4.0
MAX_TARGETS: Final = 8


class Uplink(NamedTuple):
    """``mark`` selects its routing table. ``targets`` answer pings while it works."""

    mark: int
    targets: tuple[str, ...]


def uplinks_of(pairs: Collection[PairSpec], settings: GatewaySettings) -> dict[str, Uplink]:
    """Return the gateway's uplinks, and the interfaces below its links. Metered ones have no targets."""
    found: dict[str, Uplink] = {}

    def add(name: str, mark: int, targets: Iterable[str], *, is_metered: bool) -> None:
        known = found.get(name, Uplink(0, ()))
        added = () if is_metered else of_version(4, filter(None, targets))
        all_targets = tuple(dict.fromkeys([*known.targets, *added]))
        found[name] = Uplink(known.mark or mark, all_targets[:MAX_TARGETS])

    for link in (link for pair in pairs for link in pair.links):
        name, peer = (
            (link.tunnel.underlay, link.tunnel.endpoint) if link.tunnel else (link.interface, link.peer)
        )
        add(name, 0, [peer], is_metered=bool(link.idle_s))
    policy = own_policy(settings, pairs)
    for each in own_uplinks(settings, pairs):
        add(
            each.name,
            provider_mark(each),
            policy.targets if policy else settings.targets,
            is_metered=each.is_metered,
        )
    return found


class UplinkHealth:
    """Judges all uplinks together. Call ``check`` about once a second."""

    def __init__(self) -> None:
        self._sockets: dict[tuple[str, Uplink], EchoSocket] = {}
        self._working_s, self._active_s = -math.inf, math.inf

    def check(self, uplinks: Mapping[str, Uplink], now_s: float, *, has_working_link: bool) -> str:
        """Return a key of ``UPLINK_SCORES``."""
        with Netlink() as kernel:
            connected = {
                name: each
                for name, each in uplinks.items()
                if (link := kernel.link(name)) and link.has_carrier
            }
        pinged = {name: each for name, each in connected.items() if each.targets and not has_working_link}
        if self._ping(pinged, now_s) or has_working_link:
            self._working_s = now_s
        if uplinks and not connected:
            return NO_CARRIER
        if now_s - self._working_s < SILENCE_S:
            return WORKING
        return NO_RESPONSE if any(each.targets for each in uplinks.values()) else UNCHECKED

    def score(self, health: str, now_s: float, *, is_active: bool, hold_down_s: float) -> int:
        """Return what the uplinks add to the priority."""
        self._active_s = min(self._active_s, now_s) if is_active else math.inf
        return UPLINK_SCORES[WORKING if 0 <= now_s - self._active_s < hold_down_s else health]

    def close(self) -> None:
        """Close the sockets."""
        self._ping({}, 0)

    def _ping(self, uplinks: Mapping[str, Uplink], now_s: float) -> bool:
        """Return whether a target has replied. Only that one is pinged again, or else all."""
        for gone in self._sockets.keys() - uplinks.items():
            self._sockets.pop(gone).close()
        for name, uplink in uplinks.items() - self._sockets.keys():
            self._sockets[name, uplink] = EchoSocket(name, uplink.mark)
        replies = [
            (name, each.sender) for (name, _), echo in self._sockets.items() for each in echo.replies(now_s)
        ]
        for (name, uplink), echo in self._sockets.items():
            for target in uplink.targets:
                if not replies or (name, target) == replies[0]:
                    echo.send(target, now_s)
        return bool(replies)

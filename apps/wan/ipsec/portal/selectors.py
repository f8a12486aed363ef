"""The state of a peer's tunnels, with the cause of a failure and what to do about it."""

from dataclasses import dataclass
from typing import Final

from apps.wan.ipsec.engine.status import Cause, TunnelStatus
from apps.wan.ipsec.engine.values import neighbour_of
from apps.wan.ipsec.portal.models import CERTIFICATE, IpsecPeer, Tunnel
from nfvportal.common.inputs.records import read_record

UP, PARTIAL, DOWN, CONNECTING, UNKNOWN = "up", "partial", "down", "connecting", "unknown"
STATES: Final = (UP, PARTIAL, DOWN, CONNECTING, UNKNOWN)
NO_SECRET: Final = "no_secret"  # noqa: S105  # the name of a cause
MESSAGES: Final = {
    Cause.NO_RESPONSE: "No response from {address}. Check that address, and that the peer accepts UDP ports 500 and "
    "4500 from the public address of {uplink}.",
    Cause.IKE_PROPOSAL: "No common IKE proposal (phase 1). Compare the ciphers, hashes and DH groups. Some peers also "
    "respond like this if they do not know the public address of {uplink}.",
    Cause.AUTHENTICATION: "Authentication failed: the {secret} is wrong, or an identity differs. The gateway expects "
    "the peer to identify as {remote_id}.",
    Cause.ESP_PROPOSAL: "No common ESP proposal (phase 2). Compare the ciphers, hashes and PFS groups.",
    Cause.NETWORKS: "The two sides have different networks: the peer does not accept {detail}. Compare the local and "
    "remote networks. A policy-based peer may need narrow traffic selectors.",
    Cause.REJECTED: "The peer rejects the tunnel: {detail}. Its log should have the reason.",
    Cause.BGP: "The tunnel is up, but BGP with {neighbour} is not: {detail}. Compare the AS numbers and inside "
    "addresses.",
    Cause.NO_UPLINK: "No uplink that this tunnel may use has an address and a router.",
    Cause.GATEWAY: "The gateway cannot run the tunnel: {detail}.",
    NO_SECRET: "The {secret} was removed with a revoked gateway, or cannot be decrypted. Set a new one on both sides.",
}


@dataclass(frozen=True, slots=True)
class TunnelView:
    """A tunnel as pages, REST and alarms show it. ``cause`` is a key of ``MESSAGES``, or empty."""

    address: str
    state: str
    cause: str = ""
    message: str = ""
    since_s: float | None = None
    uplink: str = ""
    algorithms: str = ""
    learned: tuple[str, ...] = ()


def tunnel_views(peer: IpsecPeer) -> list[TunnelView]:
    """Return the tunnels of a peer as they were last reported, without a query."""
    has_secrets = all(map(peer.secret, peer.needed_secrets))
    return [_view_of(peer, tunnel, has_secrets) for tunnel in peer.tunnels]


def _view_of(peer: IpsecPeer, tunnel: Tunnel, has_secrets: bool) -> TunnelView:
    secret = "certificate" if peer.authentication == CERTIFICATE else "pre-shared key"
    if not has_secrets:
        lost = "private key" if peer.authentication == CERTIFICATE else secret
        return TunnelView(tunnel.address, DOWN, NO_SECRET, MESSAGES[NO_SECRET].format(secret=lost))
    if not (report := peer.reports.get(str(tunnel.number))):
        return TunnelView(tunnel.address, UNKNOWN, message="The gateway has not reported this tunnel yet.")
    status = read_record(TunnelStatus, "", report)
    message = MESSAGES.get(status.cause, "").format(
        address=tunnel.address,
        remote_id=tunnel.remote_id,
        neighbour=tunnel.inside_address and neighbour_of(tunnel.inside_address),
        uplink=status.uplink,
        detail=status.detail or "no response",
        secret=secret,
    )
    states = (PARTIAL, UP) if status.is_up else (DOWN, CONNECTING)
    state = states[0] if status.cause else states[1]
    return TunnelView(
        tunnel.address,
        state,
        status.cause,
        message,
        report["since_s"],
        status.uplink,
        status.algorithms,
        status.learned,
    )

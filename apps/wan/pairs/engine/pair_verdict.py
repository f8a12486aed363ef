"""What an operator reads first of a site pair: one word, and one sentence that says why."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal, get_args

from apps.wan.diagnostics.engine.diagnosis import udp_ports

PairStateName = Literal["down", "unknown", "degraded", "up"]
PAIR_STATES: tuple[PairStateName, ...] = get_args(PairStateName)  # worst first
WORKING = frozenset({"up", "pausing", "lossy"})
"""States of a link that carries traffic, at least of some kind."""
RECEIVING = WORKING | {"hold_down"}


@dataclass(frozen=True, slots=True)
class ToldLink:
    """A link of a pair as its gateways tell it.

    Args:
        state: the worst that a gateway says: up, pausing, lossy, hold_down, down or unknown.
        since_s: epoch seconds.
        told: gateway -> (state, direction); who has said nothing yet is missing.
    """

    name: str
    state: str
    since_s: float | None
    told: Mapping[str, tuple[str, str]]
    is_drained: bool = False
    tunnel_port: int | None = None


@dataclass(frozen=True, slots=True)
class Verdict:
    """``since_s`` is when it came to this, ``None`` when nobody can say."""

    state: PairStateName
    words: str
    since_s: float | None = None


def pair_verdict(
    gateways: tuple[str, str], port: int, links: Sequence[ToldLink], riding: Collection[str]
) -> Verdict:
    """Judge a site pair.

    Args:
        gateways: their names.
        port: the UDP port that probes use.
        riding: links that the newest map gives traffic to.

    >>> told = {"b1-gw": ("up", ""), "hq-gw": ("up", "")}
    >>> dsl, lte = ToldLink("dsl", "up", 5.0, told), ToldLink("lte", "down", 9.0, told)
    >>> pair_verdict(("b1-gw", "hq-gw"), 3784, [dsl, lte], ["dsl"])
    Verdict(state='degraded', words='lte is down, traffic uses dsl.', since_s=9.0)
    """
    if not links:
        return Verdict("unknown", "This site pair has no links.")
    if silence := _silence(gateways, port, links):
        return Verdict("unknown", f"Failover is suspended: {silence}", _latest(links))
    up = [link.name for link in links if link.state in ("up", "pausing")]
    bad = [link for link in links if link.name not in up or link.is_drained]
    if all(link.state == "down" for link in links):
        return Verdict("down", f"All links between {gateways[0]} and {gateways[1]} are down.", _latest(links))
    if bad:
        carrying = [name for name in up if name in riding] or up
        rest = f"traffic uses {_listed(carrying)}" if carrying else "no link carries traffic"
        since_s = min(
            (link.since_s for link in bad if link.since_s is not None and link.name not in up), default=None
        )
        return Verdict("degraded", f"{_troubles(bad)}, {rest}.", since_s)
    if len(links) == 1:
        return Verdict("up", f"{up[0]} is up; there is no second link to fail over to.", _latest(links))
    pausing = [link.name for link in links if link.state == "pausing"]
    count = "Both" if len(links) == 2 else f"All {len(links)}"
    verb, pronoun = ("stalls", "it") if len(pausing) == 1 else ("stall", "them")
    rest = f"; {_listed(pausing)} {verb} intermittently, so only MPTCP uses {pronoun}" if pausing else ""
    if len(pausing) == len(links):
        rest = ", but each stalls intermittently, which affects VoIP. An overloaded gateway can cause this"
    return Verdict("up", f"{count} links are up{rest}.", _latest(links))


def _silence(gateways: tuple[str, str], port: int, links: Sequence[ToldLink]) -> str:
    """Return who does not hear whom, empty while both ends hear each other."""
    if all(link.told.get(name) == ("up", "") for link in links for name in gateways):
        return ""
    mute = [name for name in gateways if not any(name in link.told for link in links)]
    if mute:
        return f"no report from {_listed(mute)} yet."
    deaf = set()
    for name, peer in (gateways, gateways[::-1]):
        told = [link.told.get(name, ("unknown", "")) for link in links]
        unheard = [direction for state, direction in told if state == "unknown"]
        if unheard and all(state in ("unknown", "down") for state, _ in told):
            deaf.add(peer if all(direction == "tx" for direction in unheard) else name)
    if len(deaf) == 2:
        # Firewalls between the sites see the port of a tunnel, not that of the probes inside it.
        ports = {link.tunnel_port or port for link in links}
        return (
            f"{gateways[0]} and {gateways[1]} receive no probes from each other; "
            f"all links are down, or {udp_ports(ports)} {'is' if len(ports) == 1 else 'are'} blocked."
        )
    for name, peer in (gateways, gateways[::-1]):
        if name in deaf:
            # A peer that runs and is not heard reports that. Without its report, nothing points to a firewall.
            if any(link.told.get(peer) == ("unknown", "tx") for link in links):
                return f"{name} receives no probes from {peer}; check that UDP port {port} is open."
            return f"{name} receives no probes from {peer}, whose agent may have stopped or lost all uplinks."
    return ""


def _troubles(links: Sequence[ToldLink]) -> str:
    words = {"down": "down", "hold_down": "in hold-down", "lossy": "losing packets", "drained": "drained"}
    groups = {
        state: [link.name for link in links if link.state == state]
        for state in ("down", "hold_down", "lossy", "unknown")
    }
    groups["drained"] = [link.name for link in links if link.is_drained]
    return ", ".join(
        f"{_listed(names)} {'is' if len(names) == 1 else 'are'} {words.get(state, 'not reported yet')}"
        for state, names in groups.items()
        if names
    )


def _listed(names: Sequence[str]) -> str:
    return " and ".join([", ".join(names[:-1]), names[-1]] if len(names) > 1 else names)


def _latest(links: Sequence[ToldLink]) -> float | None:
    return max((link.since_s for link in links if link.since_s is not None), default=None)

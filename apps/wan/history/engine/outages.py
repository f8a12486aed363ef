"""When a branch could not reach a headquarters, and why, from what both gateways have reported.

A gateway that runs reports that it receives no probes, at the latest when it reaches the portal again.

| reported by | cause |
|---|---|
| both | the branch's providers; the headquarters, if a report is excused |
| only the branch | the headquarters was off |
| only the headquarters | the branch's gateway was off. Until the branch is back, that is not known. |

The time in which a gateway's pings show that its peer still forwards is no outage, even if others report one.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from math import inf
from typing import Final, Literal, NamedTuple

from apps.wan.history.engine.availability import Span, length_s, merged, overlap, without

Cause = Literal["providers", "headquarters", "gateway", "unknown"]
# The causes that count against a branch's links. An unknown one is corrected when the branch returns.
OF_LINKS: Final = frozenset({"providers", "unknown"})
# A shorter time that only one end has reported is the restart of an agent, during which the kernel keeps forwarding.
# Within a longer outage, it is the time by which the two ends differ.
RESTART_S: Final = 30.0


class Loss(NamedTuple):
    """One gateway's report. ``ended_s`` is infinite while it lasts. The peer forwarded until ``forwarded_until_s``."""

    is_branch: bool
    began_s: float
    ended_s: float
    is_excused: bool = False
    forwarded_until_s: float = -inf


class Outage(NamedTuple):
    """A time without any link of a site pair."""

    began_s: float
    ended_s: float
    cause: Cause


def pair_outages(losses: Sequence[Loss], now_s: float) -> list[Outage]:
    """Return the outages of one site pair in ascending order. One that lasts ends now.

    >>> pair_outages([Loss(False, 0, 600), Loss(True, 595, 599), Loss(False, 900, 905)], 1000)
    [Outage(began_s=0, ended_s=600, cause='gateway')]
    """
    episodes: list[list[Loss]] = []
    end_s = -inf
    for loss in sorted(losses, key=lambda each: each.began_s):
        if loss.began_s > end_s:
            episodes.append([])
        episodes[-1].append(loss)
        end_s = max(end_s, loss.ended_s)
    return [outage for episode in episodes for outage in _outages(episode, now_s)]


def _outages(episode: Sequence[Loss], now_s: float) -> Iterator[Outage]:
    branch, hub = (
        [(each.began_s, min(each.ended_s, now_s)) for each in episode if each.is_branch == side]
        for side in (True, False)
    )
    forwarded = [(each.began_s, min(each.ended_s, each.forwarded_until_s)) for each in episode]
    is_excused, is_open = (
        any(each.is_excused for each in episode),
        any(each.ended_s == inf for each in episode),
    )
    both = overlap(branch, hub)
    parts: list[tuple[Cause, list[Span]]] = [
        ("headquarters" if is_excused else "providers", both),
        ("headquarters", without(branch, hub)),
        (
            "headquarters" if is_excused else "unknown" if is_open and not branch else "gateway",
            without(hub, branch),
        ),
    ]
    main, longest = max(parts, key=lambda part: length_s(part[1]))
    if longest is not both and length_s(merged(branch + hub)) < RESTART_S:
        return
    spans: dict[Cause, list[Span]] = {}
    for cause, own in parts:
        for start_s, end_s in own:
            spans.setdefault(cause if end_s - start_s >= RESTART_S else main, []).append((start_s, end_s))
    yield from sorted(
        Outage(*span, cause) for cause, own in spans.items() for span in without(own, forwarded)
    )


def site_downtime(pairs: Mapping[str, tuple[Sequence[Span], Sequence[Outage]]]) -> list[Span]:
    """Return when none of a branch's site pairs worked.

    Args:
        pairs: for each, when it existed, and its outages.
    """
    down, working = [], []
    for existed, outages in pairs.values():
        own = overlap(existed, ((each.began_s, each.ended_s) for each in outages))
        down += own
        working += without(existed, own)
    return without(down, working)


def main_cause(span: Span, outages: Iterable[Outage]) -> Cause:
    """Return the cause that explains most of a time in which a site was down."""
    lengths_ms = Counter[Cause]()
    for each in outages:
        lengths_ms[each.cause] += round(
            1000 * max(0.0, min(span[1], each.ended_s) - max(span[0], each.began_s))
        )
    return lengths_ms.most_common(1)[0][0]

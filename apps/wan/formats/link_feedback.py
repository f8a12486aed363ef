"""What a branch has found out about its links, and the note by which it tells its headquarters.

A note has the CRC-32 of the sorted link names, and then for each link in that order: upload rate, download rate and the
shaper's download rate in kbit/s, where 0 is the configured bandwidth; and a bit for each QoS class that avoids it.
"""

import struct
import zlib
from collections.abc import Mapping
from dataclasses import replace
from typing import Final, NamedTuple

from apps.wan.formats.pair_spec import GatewayLink, PairSpec
from apps.wan.formats.uplink_spec import UplinkSpec
from apps.wan.reservations.engine.grants import Rates

_ENTRY: Final = struct.Struct("!IIIB")


class LinkFeedback(NamedTuple):
    """``rates`` is what the link delivers, ``shaped`` what may be sent now, and ``avoided_by`` names QoS classes."""

    rates: Rates
    shaped: Rates
    avoided_by: frozenset[str] = frozenset()


# By the link's name. A link that is as configured has no entry.
Feedback = Mapping[str, LinkFeedback]


def feedback_of(feedback: Feedback, link: GatewayLink | UplinkSpec) -> LinkFeedback:
    """Return a link's entry, or what is configured."""
    return feedback.get(link.name) or LinkFeedback(link.rates, link.rates)


def with_avoided(pair: PairSpec, feedback: Feedback) -> PairSpec:
    """Return a pair whose classes also avoid the links beyond their thresholds."""
    if not any(each.avoided_by for each in feedback.values()):
        return pair
    classes = []
    for each in pair.classes:
        avoids = {*each.avoids, *(name for name, link in feedback.items() if each.name in link.avoided_by)}
        is_stranded = all(link.name in avoids for link in pair.links)
        classes.append(each if is_stranded else replace(each, avoids=tuple(sorted(avoids))))
    return replace(pair, classes=tuple(classes))


def encode_feedback(pair: PairSpec, feedback: Feedback) -> bytes:
    """Return the note."""
    note = _names_crc(pair)
    for link in sorted(pair.links, key=lambda link: link.name):
        own = feedback_of(feedback, link)
        values = zip((*own.rates, own.shaped.down_bps), (*link.rates, link.rate_bps), strict=True)
        rates = (min(max(1, bps // 1000), 2**32 - 1) if bps < ceiling else 0 for bps, ceiling in values)
        bits = sum(1 << at for at, each in enumerate(pair.classes) if each.name in own.avoided_by)
        note += _ENTRY.pack(*rates, bits)
    return note


def decode_feedback(pair: PairSpec, note: bytes) -> Feedback:
    """Return what a note says; nothing while the gateways have different links."""
    links, crc = sorted(pair.links, key=lambda link: link.name), _names_crc(pair)
    if not note.startswith(crc) or len(note) < len(crc) + _ENTRY.size * len(links):
        return {}
    found = {}
    for at, link in enumerate(links):
        *values, bits = entry = _ENTRY.unpack_from(note, len(crc) + _ENTRY.size * at)
        ceilings = (*link.rates, link.rate_bps)
        up, down, shaped = (
            min(1000 * kbps or most, most) for kbps, most in zip(values, ceilings, strict=True)
        )
        names = frozenset(each.name for bit, each in enumerate(pair.classes) if bits >> bit & 1)
        if any(entry):
            found[link.name] = LinkFeedback(Rates(up, down), Rates(up, shaped), names)
    return found


def _names_crc(pair: PairSpec) -> bytes:
    return zlib.crc32(" ".join(sorted(link.name for link in pair.links)).encode()).to_bytes(4)

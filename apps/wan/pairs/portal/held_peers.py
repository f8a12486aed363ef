"""Probes towards a gateway that is held, and so still expects them at the interval of its last desired state."""

import math
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from apps.wan.formats.pair_spec import Probe
from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.inventory.held import held_devices
from nfvportal.portal.inventory.models import DesiredState

_MAX_MULTIPLIER: Final = 50


def held_intervals_ms(pairs: Sequence[SitePair]) -> dict[int, float]:
    """Return pair -> the probe interval at its held gateway, for the pairs that have one. One query if none has."""
    gateway_ids = {pk for pair in pairs for pk in (pair.gateway_a_id, pair.gateway_b_id)}
    states = DesiredState.objects.filter(role="wan.gateway", device__in=held_devices(gateway_ids))
    return {
        pair["number"]: pair["probe"]["interval_ms"]
        for state in states
        for pair in (state.spec or {}).get("pairs", ())
        if "interval_ms" in pair.get("probe", ())
    }


def probe_for_held(probe: Probe, held_interval_ms: float | None) -> Probe:
    """Return a probe that is as frequent as a held peer expects.

    The peer would take slower probes for pauses of this gateway, and miss the failure of a link towards it. The
    detection time stays, so the result still suits the peer just after that has been updated.
    """
    if held_interval_ms is None or held_interval_ms >= probe.interval_ms:
        return probe
    multiplier = math.ceil(probe.multiplier * probe.interval_ms / held_interval_ms)
    return replace(probe, interval_ms=held_interval_ms, multiplier=min(multiplier, _MAX_MULTIPLIER))

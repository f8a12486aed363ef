"""The quality that a voice call would have on a link, by the E-model of ITU-T G.107 with its default values.

The codec is G.711 with loss concealment, and losses count as random.
"""

from math import log2
from typing import Final

BEST_RATING: Final = 93.2
LOSS_ROBUSTNESS: Final = 25.1  # Bpl
# Packetisation and coding. The jitter buffer adds twice the jitter.
TERMINAL_DELAY_MS: Final = 30.0


def estimated_mos(rtt_ms: float, jitter_ms: float, loss_ratio: float) -> float:
    """Return the mean opinion score, from 1 to about 4.4.

    >>> [round(estimated_mos(*each), 1) for each in ((20, 1, 0), (20, 1, 0.06), (700, 10, 0), (20, 1, 1))]
    [4.4, 3.8, 3.6, 1.2]
    """
    doublings = log2(max(1.0, (rtt_ms / 2 + 2 * jitter_ms + TERMINAL_DELAY_MS) / 100))
    for_delay = 25 * ((1 + doublings**6) ** (1 / 6) - 3 * (1 + (doublings / 3) ** 6) ** (1 / 6) + 2)
    for_loss = 95 * 100 * loss_ratio / (100 * loss_ratio + LOSS_ROBUSTNESS)
    rating = max(0.0, BEST_RATING - for_delay - for_loss)
    return float(max(1.0, 1 + 0.035 * rating + 7e-6 * rating * (rating - 60) * (100 - rating)))

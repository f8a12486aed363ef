"""Link-state propagation: which interface to hold down because the other one has no carrier."""

from collections.abc import Mapping
from typing import Final

# Autonegotiation of 10GBASE-T can take several seconds.
NEGOTIATION_S: Final = 8.0


class LinkPropagation:
    """At most one interface is held down, so the other can always detect that its carrier is back.

    An interface that was just brought up has no carrier yet. That counts as a failure only after ``NEGOTIATION_S``;
    otherwise the two would take each other down in turn.

    Attributes:
        held_down: the interface to hold down; empty for none.
    """

    def __init__(self, names: tuple[str, str], now_s: float) -> None:
        self.held_down = ""
        self._other = {names[0]: names[1], names[1]: names[0]}
        self._negotiates_until_s = dict.fromkeys(names, now_s + NEGOTIATION_S)

    def observe(self, has_carrier: Mapping[str, bool], now_s: float) -> None:
        """Update ``held_down`` from the carrier of both interfaces."""
        if self.held_down:
            if has_carrier[self._other[self.held_down]]:
                self._negotiates_until_s[self.held_down] = now_s + NEGOTIATION_S
                self.held_down = ""
            return
        for name, other in self._other.items():
            if has_carrier[name]:
                self._negotiates_until_s[name] = now_s
            elif has_carrier[other] and now_s >= self._negotiates_until_s[name]:
                self.held_down = other

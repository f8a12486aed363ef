"""What a gateway has learned of links that pause outlives new settings, an update and a reboot.

Else it would take their first pauses for failures each time. Steady links have nothing to keep, and cost no write.
"""

import logging
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from apps.wan.pairs.engine.silence_habit import Learned, SilenceHabit
from nfvportal.agent.files import read_json, replace_json

logger = logging.getLogger(__name__)
# Seldom enough for the flash memory of a small router.
SAVE_EVERY_S: Final = 300.0


class StallProfiles:
    """One file. When it is damaged or cannot be written, gateways learn anew; ``habits`` are by link name."""

    def __init__(self, state_dir: Path) -> None:
        self._path = state_dir / "link-habits.json"
        self._saved_s = time.monotonic()
        self._saved: dict[str, Learned] = {}
        try:
            self._saved = {
                name: Learned(float(interval_s), float(observed_s), tuple(map(float, counts)))
                for name, (interval_s, observed_s, counts) in read_json(self._path, {}).items()
            }
        except (OSError, ValueError, TypeError, AttributeError) as error:
            logger.warning("could not read the stall profiles: %s", error)

    def hand_to(self, habits: Mapping[str, SilenceHabit], running: Mapping[str, SilenceHabit]) -> None:
        """Let new habits go on from those that run until now, else from the file."""
        for name, habit in habits.items():
            if learned := running[name].learned() if name in running else self._saved.get(name):
                habit.go_on_from(learned)

    @property
    def is_due(self) -> bool:
        """Whether it is time to save again."""
        return time.monotonic() - self._saved_s >= SAVE_EVERY_S

    def save(self, habits: Mapping[str, SilenceHabit]) -> None:
        """Keep these and no others."""
        self._saved_s = time.monotonic()
        kept = {name: learned for name, habit in habits.items() if (learned := habit.learned())}
        if kept == self._saved:
            return
        try:
            replace_json(self._path, kept)
            self._saved = kept
        except OSError as error:
            logger.warning("could not save the stall profiles: %s", error)

"""Whether the device's owner allows packet captures. The portal cannot change that."""

import os
from pathlib import Path
from typing import Final

# In the agent's state directory.
FORBIDDEN: Final = "no-captures"


def captures_set(state_dir: Path, *, is_allowed: bool) -> None:
    """Allow or forbid them."""
    if is_allowed:
        (state_dir / FORBIDDEN).unlink(missing_ok=True)
    else:
        state_dir.mkdir(mode=0o700, exist_ok=True)
        (state_dir / FORBIDDEN).touch()


def allows_captures(state_dir: Path) -> bool:
    """Whether they are allowed, as they are by default."""
    return not os.path.lexists(state_dir / FORBIDDEN)

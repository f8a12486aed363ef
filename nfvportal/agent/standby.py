"""Tells an agent's roles whether their machine is the active one of two. It works without the portal."""

from dataclasses import dataclass
from functools import cache
from pathlib import Path

from nfvportal.agent.role import RoleContext


@dataclass(slots=True)
class Election:
    """The role that runs the election sets ``is_active``. It is ``None`` until then, as just after a start."""

    is_active: bool | None = None


def election_of(context: RoleContext) -> Election:
    """Return the election of a role's agent. A role that answers for an address must do so only while it is active."""
    return _election_in(context.state_dir.parent)


@cache
def _election_in(state_dir: Path) -> Election:
    return Election()


def start_marker(state_dir: Path) -> Path:
    """Return the file with the ID of an agent process that is starting. The role that holds the election deletes it."""
    return state_dir / "starting.pid"

"""What an app's ``site_removal`` functions yield. They only read: a preview shows the steps, and a removal runs them.

``run`` is called with the keyword argument ``actor``, in the removal's transaction and before the site's links and
devices are deleted. Other apps' steps may already have run. Texts must not contain measurements, because a confirmation
is valid only while they stay the same.
"""

from collections.abc import Callable
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Deletion:
    """An object that goes with the site. ``kind`` is a plural heading.

    It needs no ``run`` if the database cascades to it, or if another step deletes it too.
    """

    kind: str
    name: str
    run: Callable[..., object] | None = None


@dataclass(frozen=True, slots=True)
class Consequence:
    """What changes outside the site, in sentences."""

    text: str
    run: Callable[..., object] | None = None


@dataclass(frozen=True, slots=True)
class Blocker:
    """Why the site cannot be removed yet and what to do, in sentences; ``url`` is the page to do it on."""

    text: str
    url: str = ""


RemovalStep = Deletion | Consequence | Blocker

"""Decides when to roll back a change that cuts the device off from the portal. No clock, no network.

A change is on trial until a new connection to the portal has succeeded with it. An unreachable portal alone proves
nothing, so the change is blamed only if reverting it restores the connection, twice.

=========  ===================================  ==========================================
state      event                                next
=========  ===================================  ==========================================
trying     a new connection succeeds            confirmed; the trial ends
trying     no connection for ``CUT_OFF_S``      reverted
reverted   no connection for ``CUT_OFF_S``      trying, with a longer wait: it is an outage
reverted   connected, for the first time        trying: it may have been a coincidence
reverted   connected again                      rejected
rejected   a retry, or a new revision           trying
=========  ===================================  ==========================================
"""

from dataclasses import dataclass
from typing import Final, Literal

from nfvportal.agent.desired import Desired
from nfvportal.common import wire

CUT_OFF_S: Final = 30.0
SETTLE_S: Final = 10.0  # some effects follow the change: tunnels come up, and routes are learned
OUTAGE_WAIT_S: Final = 600.0
REJECT_AFTER: Final = 2
# The portal also makes revisions automatically, and each would contain the same mistake.
HOLD_AFTER: Final = 3


@dataclass(slots=True)
class Trial:
    """The unconfirmed changes of one role. Times are monotonic.

    Args:
        good: the last desired state with which the portal was reachable.
        wanted: the portal's newest.
        quiet_since_s: the later of the last connection and the last change of state.
        cut_count: how often reverting has restored the connection.
        outage_count: how often it has not, in this outage.
        candidate: the oldest unconfirmed state that was applied, and when.
    """

    good: Desired
    wanted: Desired
    quiet_since_s: float
    state: Literal["trying", "reverted", "rejected"] = "trying"
    cut_count: int = 0
    outage_count: int = 0
    candidate: tuple[Desired, float] | None = None

    @property
    def effective(self) -> Desired:
        """What the role must apply."""
        return self.wanted if self.state == "trying" else self.good

    @property
    def reason(self) -> str:
        """The error that the portal shows for a rejected change."""
        kept = (
            "The role is inactive"
            if self.good.spec is None
            else f"Revision {self.good.revision} is in effect"
        )
        held = ", and further changes are held until you retry" if self.cut_count >= HOLD_AFTER else ""
        return f"{wire.ROLLED_BACK} {kept}{held}."

    def want(self, desired: Desired, now_s: float) -> None:
        """Take a desired state; the portal repeats the newest on every connection."""
        if self.state == "rejected" and desired.spec != self.wanted.spec and self.cut_count < HOLD_AFTER:
            self.retry(now_s)
        self.wanted = desired

    def retry(self, now_s: float) -> None:
        """Apply the portal's newest state again."""
        self.state, self.quiet_since_s = "trying", now_s

    def applied(self, revision: int, now_s: float) -> None:
        """Note that the role has finished with a revision. A failed one may be partly in effect."""
        if self.state == "trying" and revision == self.wanted.revision:
            self.candidate = self.candidate or (self.wanted, now_s)

    def connected(self, now_s: float) -> None:
        """Note that the portal is connected."""
        self.quiet_since_s, self.outage_count = now_s, 0
        if self.state == "reverted":
            self.cut_count += 1
            self.state = "rejected" if self.cut_count >= REJECT_AFTER else "trying"

    def disconnected(self, now_s: float, responded_s: float) -> None:
        """Note that it is not. A server that still responds with errors points to an outage of the portal."""
        quiet_s = now_s - self.quiet_since_s
        if self.state == "reverted" and quiet_s >= CUT_OFF_S:
            self.outage_count += 1
            self.retry(now_s)
        elif self.state == "trying":
            is_outage = self.outage_count or now_s - responded_s < CUT_OFF_S
            if quiet_s >= (OUTAGE_WAIT_S * max(self.outage_count, 1) if is_outage else CUT_OFF_S):
                self.state, self.quiet_since_s, self.candidate = "reverted", now_s, None

    def is_due(self, now_s: float) -> bool:
        """Whether a new connection would confirm the candidate."""
        return self.candidate is not None and now_s - self.candidate[1] >= SETTLE_S

    def confirm(self) -> None:
        """Accept the candidate. The trial is over if ``good`` is then ``wanted``."""
        if self.candidate:
            self.good, self.candidate, self.cut_count = self.candidate[0], None, 0

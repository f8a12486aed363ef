"""How alerts get from an NF's process to the portal.

The process applies the rate limit, so a flood costs the forwarder nothing. It sends each admitted alert as a message,
and counts the others in shared memory, where the forwarder finds them even if the process is idle or dead.
"""

import json
import struct
import time
from collections import Counter
from collections.abc import Callable
from typing import Final

from apps.chains.agent.shared.runs import Emit
from apps.chains.engine.nfs.alerts import Alert, AlertLimiter, alert_fields, flow_text
from nfvportal.datapath.plane.shared_memory import SharedMemory

SUMMARY_AFTER_S: Final = 10.0
_WORD: Final = struct.Struct("=q")


class AlertReports:
    """The alerts of one NF instance. Create it before the NF's process is forked.

    Args:
        instance: ``<chain>/<NF>``.
        counters: of the instance; ``alerts`` (all of them) and ``alerts_suppressed`` are added.

    Attributes:
        connection_fields: flow key -> the subflows and tokens of its connection, if the NF is MPTCP-aware.
    """

    def __init__(self, instance: str, counters: Counter[str], emit: Emit) -> None:
        chain, nf = instance.partition("/")[0], instance.rpartition("/")[2]
        self._source = {"subject": chain, "chain": chain, "nf": nf, "instance": instance}
        self._counters, self._emit = counters, emit
        self.connection_fields: Callable[[bytes], dict[str, object]] = lambda key: {}
        self._limiter = AlertLimiter()
        self._suppressed = SharedMemory(_WORD.size)
        self._summarised_count = 0
        self._summary_at_s: float | None = None

    def message_of(self, alert: Alert, is_blocked: bool) -> str | None:
        """Return the message for the forwarder, or ``None`` if the alert is suppressed. Runs in the NF's process."""
        if self._limiter.admit(alert.signature, time.monotonic(), alert.severity):
            return json.dumps(
                {**alert_fields(alert), **self.connection_fields(alert.key), "is_blocked": is_blocked}
            )
        self._suppressed.write(0, _WORD.pack(self._suppressed_count() + 1))
        return None

    def report(self, message: bytes) -> None:
        """Report an admitted alert."""
        fields = json.loads(message)
        self._counters["alerts"] += 1
        action = "blocked" if fields["is_blocked"] else "not blocked"
        self._emit("nf_alert", {**self._source, **fields, "action": action})

    def report_block(self, message: bytes) -> None:
        """Report a connection that the NF has blocked."""
        fields = json.loads(message)
        self._emit("connection_blocked", {**self._source, **fields, "flow": flow_text(fields["subflows"][0])})

    def summarise(self, now_s: float, *, is_last: bool = False) -> None:
        """Count suppressed alerts, and report their number ``SUMMARY_AFTER_S`` after the first of them."""
        total = self._suppressed_count()
        if total == self._summarised_count:
            return
        self._counters["alerts"] += total - self._counters["alerts_suppressed"]
        self._counters["alerts_suppressed"] = total
        if self._summary_at_s is None:
            self._summary_at_s = now_s + SUMMARY_AFTER_S
        if is_last or now_s >= self._summary_at_s:
            self._emit("nf_alerts_suppressed", {**self._source, "count": total - self._summarised_count})
            self._summarised_count, self._summary_at_s = total, None

    def _suppressed_count(self) -> int:
        return int(_WORD.unpack(self._suppressed.read(0, _WORD.size))[0])

"""How alerts get from an NF's process to the portal.

The process applies the rate limit, so a flood costs the forwarder nothing. It sends each admitted alert as a message,
and counts the others in shared memory, where the forwarder finds them even if the process is idle or dead. The log
server also gets those others, up to a far higher rate.
"""

import contextlib
import json
import struct
import time
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any, Final

from apps.chains.agent.shared.drop_log import Log, log_fields, source_of
from apps.chains.agent.shared.runs import Emit
from apps.chains.engine.nfs.alerts import Alert, AlertLimiter, TokenBucket, alert_fields, flow_text
from nfvportal.agent.log_spool import LOST, RECORDS_PER_S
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

    def __init__(self, instance: str, counters: Counter[str], emit: Emit, log: Log) -> None:
        self._log, self._log_limit = log, TokenBucket(RECORDS_PER_S, 1 / RECORDS_PER_S)
        self._unlogged, self._unlogged_count = SharedMemory(_WORD.size), 0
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
        self._suppressed.write(0, _WORD.pack(_count_in(self._suppressed) + 1))
        return None

    def log_suppressed(self, alert: Alert, is_blocked: bool, send: Callable[[str], None]) -> None:
        """Pass on an alert that the portal does not get, or count it. Runs in the NF's process, and never waits."""
        with contextlib.suppress(BlockingIOError):
            if self._log_limit.has_token(now_s := time.monotonic()):
                self._log_limit.take(now_s)
                send(json.dumps({**alert_fields(alert), "is_blocked": is_blocked}))
                return
        self._unlogged.write(0, _WORD.pack(_count_in(self._unlogged) + 1))

    def log(self, fields: Mapping[str, Any]) -> None:
        """Give the log server an alert."""
        own = {name: fields[name] for name in ("signature", "severity", "rule_id", "is_blocked")}
        self._log("alert", [source_of(self._source["instance"]) | own | log_fields(fields)])

    def report(self, message: bytes) -> None:
        """Report an admitted alert."""
        fields = json.loads(message)
        self._counters["alerts"] += 1
        self.log(fields)
        action = "blocked" if fields["is_blocked"] else "not blocked"
        self._emit("nf_alert", {**self._source, **fields, "action": action})

    def report_block(self, message: bytes) -> None:
        """Report a connection that the NF has blocked."""
        fields = json.loads(message)
        self._emit("connection_blocked", {**self._source, **fields, "flow": flow_text(fields["subflows"][0])})

    def summarise(self, now_s: float, *, is_last: bool = False) -> None:
        """Count suppressed alerts, and report their number ``SUMMARY_AFTER_S`` after the first of them."""
        if unlogged_count := _count_in(self._unlogged) - self._unlogged_count:
            self._unlogged_count += unlogged_count
            self._log(LOST, [{"count": unlogged_count}])
        total = _count_in(self._suppressed)
        if total == self._summarised_count:
            return
        self._counters["alerts"] += total - self._counters["alerts_suppressed"]
        self._counters["alerts_suppressed"] = total
        if self._summary_at_s is None:
            self._summary_at_s = now_s + SUMMARY_AFTER_S
        if is_last or now_s >= self._summary_at_s:
            self._emit("nf_alerts_suppressed", {**self._source, "count": total - self._summarised_count})
            self._summarised_count, self._summary_at_s = total, None


def _count_in(memory: SharedMemory) -> int:
    return int(_WORD.unpack(memory.read(0, _WORD.size))[0])

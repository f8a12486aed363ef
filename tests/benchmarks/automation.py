"""Suite ``automation``: from storing an NF alert to the committed block rule, in a whole portal with its workers.

The peer is the same action called directly over REST, which is the least that a script could need.
"""

import json
import statistics
from collections.abc import Sequence

from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.portal import whole_portal


def run(options: BenchOptions) -> Sequence[Row]:
    """Measure single events and a burst."""
    # Each count makes three block rules, and a device takes 64.
    count = options.repetitions or (10 if options.quick else 20)
    with whole_portal("--no-lab") as portal:
        script = f"from tests.benchmarks.automation_probe import main; main({portal.url!r}, {count})"
        times = json.loads(portal.manage("shell", "--command", script, timeout_s=600).splitlines()[-1])
    by_rule, direct = sorted(times["rule_ms"]), statistics.median(times["direct_ms"])
    median = statistics.median(by_rule)
    common = {"n": count, "detail": {"quick": options.quick}}
    return [
        Row("event_to_action_ms_p50", median, "ms", spread=(by_rule[0], by_rule[-1]), **common),
        Row("event_to_action_ms_p95", by_rule[int(0.95 * count)], "ms", goal=1000, **common),
        Row("direct_rest_call_ms_p50", direct, "ms", **common),
        Row("rule_to_direct_call_ratio", median / direct, "ratio", **common),
        Row("burst_actions_per_s", 1000 * count / times["burst_ms"], "1/s", better="higher", **common),
    ]


PARTS = {"rules": run}

"""Part ``admission`` of the suite ``slices``: one more request among 1,000 slices on 200 sites.

The peer is the same request before any slice exists.
"""

import json
import statistics
from collections.abc import Sequence

from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.portal import whole_portal


def run(options: BenchOptions) -> Sequence[Row]:
    """Measure in the database of a whole portal."""
    site_count, count = 10 if options.quick else 200, options.repetitions or 7
    with whole_portal("--no-lab") as portal:
        script = f"from tests.benchmarks.slices_admission_probe import main; main({site_count}, {count})"
        times = json.loads(portal.manage("shell", "--command", script, timeout_s=900).splitlines()[-1])
    medians = {name: statistics.median(each) for name, each in times.items()}
    common = {"n": count, "detail": {"quick": options.quick, "sites": site_count, "slices": 5 * site_count}}
    return [
        *(
            Row(
                f"admission_{name}_ms",
                medians[name],
                "ms",
                goal=1000,
                spread=(min(each), max(each)),
                **common,
            )
            for name, each in times.items()
        ),
        Row("admission_full_to_empty_ratio", medians["full"] / medians["empty"], "ratio", **common),
    ]

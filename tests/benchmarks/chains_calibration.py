"""Part ``calibration`` of suite ``chains``: a new portal's first prediction of the sample chains, and what they do."""

import time

from apps.chains.seeds import CHAINS
from nfvportal.lab.bring_up import require_tools
from nfvportal.lab.isolation import probe_isolation
from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.portal import whole_portal
from tests.bed.rack import loops_ensure
from tests.support.chain_specs import SERVERS

OFF_GOAL_PERCENT = 25.0
# Longer than drift needs to be noticed.
LIVE_S = 22.0


def calibration_rows(options: BenchOptions) -> list[Row]:
    """Return how far each predicted median is from the measured one, and how often the portal saw drift."""
    if reason := require_tools() or probe_isolation():
        return [Row("calibration: not measured", None, "%", detail={"why": reason})]
    loops_ensure()
    rows = []
    with whole_portal("--topology", "datacenter") as portal:
        operator = portal.operator
        operator.wait_for_trials(len(SERVERS))
        plans = {name: operator.plan(name) for name, _, _ in CHAINS}  # before any packet took a chain
        for name, plan in plans.items():
            operator.run_job(f"chains/plans/{plan['id']}/apply/")
            time.sleep(LIVE_S)
            (live,) = operator.get(f"chains/deployments/?chain={name}")["results"]
            p50_us = operator.get(f"chains/deployments/{live['id']}/")["comparison"]["p50_us"]
            off = 100 * abs(p50_us["predicted"] / p50_us["measured"] - 1)
            rows.append(
                Row(f"calibration: {name}, first p50 off by", off, "%", OFF_GOAL_PERCENT, detail=p50_us)
            )
            operator.run_job(f"chains/chains/{name}/remove/")
        reasons = [row["data"]["reason"] for row in operator.rows("events/?type=chains.plan_proposed")]
    return [
        *rows,
        Row("calibration: drift after a first apply", len(reasons), "count", 0.0, detail={"why": reasons}),
    ]

"""Stores measurements of a live chain."""

import time

from apps.chains.mapping import planned_chain
from apps.chains.models import Deployment
from apps.chains.tasks import ingest_classifier_samples, ingest_server_samples
from tests.support.chains import classifier_columns, server_columns
from tests.support.devices import device_id


def measure(
    row: Deployment,
    rate_pps: float,
    seconds: int = 20,
    p50_us: float = 250.0,
    later_s: float = 0,
    p99_us: float = 900.0,
    queue_us: float = 0.0,
    **slower: float,
) -> None:
    """Let the devices of a chain measure for some seconds; ``slower``: factor on what a function takes."""
    start_s = time.time() - seconds + later_s
    table = _operators(row)
    for second in range(seconds):
        ingest_classifier_samples(
            device_id("dc-classifier"),
            classifier_columns(
                row,
                start_s + second,
                count=int(1000 + rate_pps * second),
                latency_us_p50=[p50_us],
                latency_us_p99=[p99_us],
            ),
        )
        columns = server_columns(row, start_s + second)
        wide = {name: [values[0]] * len(table) for name, values in columns.items()}
        wide |= {
            "operator": list(table),
            "kind": [kind for kind, _, _ in table.values()],
            "service_us_p50": [
                median_us * slower.get(name.replace("-", "_"), 1.0) for _, name, median_us in table.values()
            ],
        }
        wide["latency_us_p50"] = [queue_us + time_us for time_us in wide["service_us_p50"]]
        ingest_server_samples(device_id("dc-server-1"), wide)


def _operators(row: Deployment) -> dict[int, tuple[str, str, float]]:
    """Return operator -> kind, function, median latency that agrees with the plan."""
    from apps.chains.engine.plane.compile import compile_plan
    from apps.chains.mapping import planned_root
    from apps.chains.services.calibration import mean_of

    chain = planned_chain(row.plan)
    operators = {}
    for operator in compile_plan(chain, planned_root(row.plan)).operators:
        if operator.nf_index is not None:
            service = chain.nfs[operator.nf_index].service
            median_us = service.mean_us / mean_of(1.0, service)
            operators[operator.id] = ("nf", chain.nfs[operator.nf_index].name, median_us)
        elif operator.kind.value != "egress":
            operators[operator.id] = (operator.kind.value, "", 3.0)
    return operators

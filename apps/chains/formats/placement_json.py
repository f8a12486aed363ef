"""Placements as JSON, and what a new one needs of an older one. Pure: REST and stored rows share it."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import asdict
from itertools import groupby
from typing import Final

from apps.chains.engine.chain import NFS_MAX
from apps.chains.engine.hybrid import Infeasible
from apps.chains.engine.placement.answer import Spot
from apps.chains.engine.placement.planner import DEMANDS_MAX
from apps.chains.engine.placement.values import PlacedChain, Placement, PlacementTask
from apps.chains.formats.plan_json import JsonObject
from nfvportal.common.checks import list_of, object_of, text_of, whole_of
from nfvportal.common.errors import InvalidInputError

INSTANCES_MAX: Final = 100_000
BUCKETS_MAX: Final = 1024


def placement_to_json(answer: Placement | Infeasible, task: PlacementTask) -> JsonObject:
    """Return a placement, or why there is none, with all that is needed to check it."""
    common: JsonObject = {
        "buckets": task.buckets,
        "constants": asdict(task.constants),
        "servers": [asdict(server) for server in task.servers],
    }
    if isinstance(answer, Infeasible):
        return {"kind": "infeasible", "reason": answer.kind, "message": answer.witness, **common}
    return {
        "kind": "placement",
        **common,
        "method": answer.method,
        "is_optimal": answer.is_optimal,
        "terms": asdict(answer.terms),
        "bounds": asdict(answer.bounds),
        "gaps": asdict(answer.gaps),
        "servers": [
            {
                **asdict(load.server),
                "cores_owned": load.cores_owned,
                "cores_busy": load.cores_busy,
                "link_used_bps": load.link_bps,
            }
            for load in answer.loads
        ],
        "instances": _instances(answer),
        "chains": [_chain(answer, chain) for chain in answer.chains],
        "rejected": [
            {
                "name": row.demand.name,
                "weight": row.demand.weight,
                "rate_pps": row.demand.rate_pps,
                "slo_p99_us": row.demand.slo_p99_us,
                "reason": row.kind,
                "message": row.witness,
            }
            for row in answer.refused
        ],
        "moved_buckets": answer.moved_buckets,
        "kept_buckets": answer.kept_buckets,
    }


def _instances(answer: Placement) -> list[JsonObject]:
    numbers: dict[tuple[str, str], int] = defaultdict(int)
    rows = []
    for instance in answer.instances:
        at = (instance.kind.key, instance.server)
        rows.append(
            {
                "name": instance.name,
                "kind": instance.kind.key,
                "type": instance.kind.type,
                "server": instance.server,
                "number": numbers[at],
                "cores": instance.kind.cores,
                "service_us": instance.kind.service_us,
                "is_single": instance.kind.is_single,
                "rate_pps": instance.rate_pps,
                "busy": instance.busy,
                "busy_limit": instance.busy_limit,
            }
        )
        numbers[at] += 1
    return rows


def _chain(answer: Placement, chain: PlacedChain) -> JsonObject:
    demand = chain.demand
    return {
        "name": demand.name,
        "weight": demand.weight,
        "rate_pps": demand.rate_pps,
        "slo_p99_us": demand.slo_p99_us,
        "mean_us": chain.mean_us,
        "p99_us": chain.p99_us,
        "busy_limit": chain.busy_limit,
        "servers": list(chain.servers),
        "crossed": chain.crossed,
        "moved_buckets": chain.moved_buckets,
        "segments": [[demand.nfs[nf].name for nf in segment] for segment in demand.segments],
        "nfs": [
            {
                "name": nf.name,
                "type": nf.kind.type,
                "has_flow_state": nf.kind.has_flow_state,
                "shares": _shares(answer, owners),
                # Instance and how many buckets, from bucket 0 on.
                "runs": [[owner, len(list(same))] for owner, same in groupby(owners)],
            }
            for nf, owners in zip(demand.nfs, chain.owners, strict=True)
        ],
    }


def _shares(answer: Placement, owners: Sequence[int]) -> list[JsonObject]:
    counts: dict[int, int] = defaultdict(int)
    for owner in owners:
        counts[owner] += 1
    return [
        {
            "instance": answer.instances[owner].name,
            "server": answer.instances[owner].server,
            "buckets": count,
        }
        for owner, count in sorted(counts.items())
    ]


def before_from_json(data: JsonObject) -> dict[tuple[str, str], tuple[Spot, ...]]:
    """Return, by chain and network function, who has each bucket; only for what ``placement_to_json`` wrote."""
    spots = [(row["kind"], row["server"], row["number"]) for row in data["instances"]]
    return {
        (chain["name"], nf["name"]): tuple(spots[owner] for owner, count in nf["runs"] for _ in range(count))
        for chain in data["chains"]
        for nf in chain["nfs"]
    }


def before_parse(field: str, data: object) -> dict[tuple[str, str], tuple[Spot, ...]]:
    """Return ``before_from_json`` of a placement that a user supplied.

    Raises:
        InvalidInputError: the data is not a placement; names the field and the limit.
    """
    if not isinstance(data, dict) or data.get("kind") != "placement":
        raise InvalidInputError(field, "must be a placement, as the command and the API print it")
    instances = list_of(f"{field}.instances", data.get("instances"), 0, INSTANCES_MAX, "instances")
    for index, instance in enumerate(instances):
        at = f"{field}.instances[{index}]"
        row = object_of(at, instance)
        text_of(f"{at}.kind", row.get("kind"), 200)
        text_of(f"{at}.server", row.get("server"), 64)
        whole_of(f"{at}.number", row.get("number"), 0, INSTANCES_MAX)
    for index, chain in enumerate(list_of(f"{field}.chains", data.get("chains"), 0, DEMANDS_MAX, "chains")):
        at = f"{field}.chains[{index}]"
        text_of(f"{at}.name", object_of(at, chain).get("name"), 64)
        for number, nf in enumerate(list_of(f"{at}.nfs", chain.get("nfs"), 0, NFS_MAX, "network functions")):
            _runs_check(f"{at}.nfs[{number}]", nf, len(instances))
    return before_from_json(data)


def _runs_check(field: str, data: object, instance_count: int) -> None:
    nf, buckets = object_of(field, data), 0
    text_of(f"{field}.name", nf.get("name"), 64)
    for index, run in enumerate(list_of(f"{field}.runs", nf.get("runs"), 0, BUCKETS_MAX, "runs")):
        at = f"{field}.runs[{index}]"
        owner, count = list_of(at, run, 2, 2, "numbers")
        whole_of(f"{at}[0]", owner, 0, instance_count - 1)
        buckets += whole_of(f"{at}[1]", count, 1, BUCKETS_MAX)
    if buckets > BUCKETS_MAX:
        raise InvalidInputError(f"{field}.runs", f"must have at most {BUCKETS_MAX} buckets in total")

"""A placement as text for a terminal. Pure."""

from collections.abc import Iterator, Mapping
from typing import Any


def _objective(terms: Mapping[str, float]) -> str:
    return (
        f"rejected weight {terms['missed']:g}, servers crossed {terms['crossed']:.2f},"
        f" mean {terms['mean_us']:.1f} us, {terms['copies']:.0f} instances"
    )


def placement_lines(placement: Mapping[str, Any]) -> Iterator[str]:
    """Yield the lines that describe a result of ``placement_to_json``."""
    if placement["kind"] == "infeasible":
        yield f"no placement ({placement['reason']}): {placement['message']}"
        return
    gaps = placement["gaps"]
    yield f"admitted    {len(placement['chains'])} chains, {len(placement['rejected'])} rejected"
    yield f"objective   {_objective(placement['terms'])}"
    proof = "optimal" if placement["is_optimal"] else placement["method"]
    yield (
        f"bound       {_objective(placement['bounds'])} ({proof}; gaps {gaps['missed']:.2%}, {gaps['crossed']:.2%},"
        f" {gaps['mean_us']:.2%}, {gaps['copies']:.2%})"
    )
    yield f"moved       {placement['moved_buckets']} buckets, {placement['kept_buckets']} unchanged"
    for server in placement["servers"]:
        yield (
            f"server      {server['name']}: {server['cores_owned']:g} of {server['cores']:g} cores allocated,"
            f" {server['cores_busy']:.2f} busy, {server['link_used_bps'] / 1e6:,.1f} Mbit/s"
        )
    for chain in placement["chains"]:
        target = "no target" if chain["slo_p99_us"] is None else f"target {chain['slo_p99_us'] / 1000:g} ms"
        yield (
            f"{chain['name']}: {', '.join(chain['servers'])}; p99 {chain['p99_us'] / 1000:.3f} ms, {target};"
            f" utilisation limit {chain['busy_limit']:.0%}"
        )
        for nf in chain["nfs"]:
            shares = ", ".join(f"{share['instance']} {share['buckets']}" for share in nf["shares"])
            yield f"  {nf['name']}: {shares} of {placement['buckets']} buckets"
    yield from (
        f"{row['name']}: REJECTED ({row['reason']}): {row['message']}" for row in placement["rejected"]
    )

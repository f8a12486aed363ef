"""Which NFs lose their state when one plan replaces another."""

from typing import Final

from apps.chains.engine.hybrid import leaves
from apps.chains.mapping import planned_chain, planned_routes
from apps.chains.models import Plan
from apps.chains.selectors import implementations_by_type

# Implementation -> what it keeps in memory.
_STATE: Final = {
    "firewall": "tracked connections",
    "nat": "NAT mappings",
    "load_balancer": "backend assignments",
    "monitor": "flow records",
    "rate_limiter": "token buckets",
    "nftables": "rule counters",
    **dict.fromkeys(("ids", "ips", "dpi", "ndpi"), "inspection state of open flows"),
    **dict.fromkeys(("suricata_ids", "suricata_ips", "suricata_inline_ids"), "flows and stream reassembly"),
}


def lost_state(before: Plan, after: Plan) -> list[str]:
    """Return the stateful NFs of which an instance changes its server, each as ``name (what it loses)``.

    Both plans must be of the same version of a chain.
    """
    moved = {index for _, index, _ in _instances(before) - _instances(after)}
    implementations = implementations_by_type()
    return [
        f"{nf.name} ({_STATE.get(implementations.get(nf.type, ''), 'in-memory state')})"
        for index, nf in enumerate(planned_chain(before).nfs)
        if index in moved and nf.profile.remembers
    ]


def _instances(plan: Plan) -> set[tuple[int, int, str]]:
    """Return the route, NF index and server of each NF instance."""
    return {
        (route, leaf.index, leaf.server)
        for route, (root, _) in enumerate(planned_routes(plan))
        for leaf in leaves(root)
    }

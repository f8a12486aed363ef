"""A hybrid chain and its baseline: two live chains with the same network functions, one of them a plain sequence."""

from typing import NamedTuple

from apps.chains.mapping import planned_chain
from apps.chains.models import Chain, Deployment, Plan


class BaselinePair(NamedTuple):
    """The names of both chains."""

    hybrid: str
    sequential: str


def baseline_pair(chain: Chain) -> BaselinePair | None:
    """Return the pair that a chain belongs to, in either position; ``None`` if there is none. One query."""
    rows = Deployment.objects.filter(is_active=True).select_related("chain", "plan").order_by("chain__name")
    plans = {row.chain.name: row.plan for row in rows}
    own = plans.get(chain.name)
    if own is None:
        return None
    for name, plan in plans.items():
        if _is_sequential(plan) != _is_sequential(own) and _functions(plan) == _functions(own):
            return BaselinePair(name, chain.name) if _is_sequential(own) else BaselinePair(chain.name, name)
    return None


def _is_sequential(plan: Plan) -> bool:
    """Whether no two network functions run in parallel: each such pair has an obligation."""
    return not plan.content["obligations"]


def _functions(plan: Plan) -> list[tuple[str, object]]:
    return [(nf.type, nf.params) for nf in planned_chain(plan).nfs]

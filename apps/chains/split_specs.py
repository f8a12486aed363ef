"""How a classifier spreads a chain's connections over its instances, as a part of its spec."""

from ipaddress import ip_address
from typing import Any

from apps.chains.engine.chain import Chain
from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.nat import Nat
from apps.chains.engine.plane.operators import ROUTES_MAX
from apps.chains.engine.plane.return_path import functions_back
from apps.chains.engine.planning.routes import split_by
from apps.chains.formats.device_spec import PoolSpec, SplitSpec
from apps.chains.models import Plan


def split_spec(plan: Plan, chain: Chain) -> SplitSpec | None:
    """Return it. Connections are remembered on a single route too, for when more follow."""
    split = plan.content.get("split") or {"buckets": [0], "by": split_by(chain)}
    is_remembered = any(nf.profile.remembers for nf in chain.nfs)
    if not plan.content.get("split") and not (is_remembered and split["by"]):
        return None
    pool = _pool(chain)
    by = ("src", "src_port") if pool else tuple(split["by"])
    return SplitSpec(
        tuple(split["buckets"]), by, is_remembered, any(nf.is_mptcp_aware for nf in chain.nfs), pool
    )


def _pool(chain: Chain) -> PoolSpec | None:
    """Return the pool of a chain whose only change to addresses and ports is one NAT's."""
    ends = {Field.IP_SRC, Field.IP_DST, Field.SRC_PORT, Field.DST_PORT}
    changing = [nf for nf in chain.nfs if nf.profile.writes & ends or nf.profile.changes_structure]
    if [nf.type for nf in changing] != ["nat"] or not functions_back(chain):
        return None
    nat = Nat(changing[0].params)
    is_divisible = nat.instances == 1 and nat.limit >= ROUTES_MAX
    return PoolSpec(str(ip_address(nat.public)), nat.port_low, nat.limit) if is_divisible else None


def pool_params(split: SplitSpec | None, route: int, route_count: int) -> dict[str, Any]:
    """Return the parameters that give the NAT on a route its part of the pool."""
    return {"pool_parts": route_count, "pool_part": route} if split and split.pool and route_count > 1 else {}

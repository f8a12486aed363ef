"""What the forwarder reads in the tables of a firewall, NAT or load balancer, while the NF's process writes them."""

import time
from ipaddress import ip_address
from typing import Final

from apps.chains.agent.fast.hosted import HostedFunction
from apps.chains.engine.nfs.connections import ConnectionFunction
from apps.chains.engine.nfs.load_balancer import HEALTH, LoadBalancer, is_down

# Below the share of a single host, so no connection is refused without an alarm.
FILLING_RATIO: Final = 0.7


def table_status(function: HostedFunction) -> dict[str, object]:
    """Return its counts, ``busiest_host`` if its table is filling, and ``backends_down`` if it checks them."""
    if not isinstance(table := function.nf, ConnectionFunction):
        return {}
    established, limit = table.established_count, table.limit // table.instances
    status: dict[str, object] = {
        "connections_established": established,
        "connections_transitory": len(table.transitory),
        "connections_max": limit,
        "busiest_host": "",
    }
    if established >= FILLING_RATIO * limit:
        hosts = (
            (count, host) for host, count in function.tables["hosts"].dumped_items() if len(host) in (4, 16)
        )
        status["busiest_host"] = str(ip_address(max(hosts, default=(0, bytes(4)))[1]))
    if isinstance(nf := function.nf, LoadBalancer):
        health = dict(function.tables["health"].dumped_items()) if nf.checks_backends else {}
        now_us = time.time_ns() // 1000
        down = [one for one in nf.backends if one in health and _has_failed(health[one], now_us)]
        status |= {"backends_down": [str(ip_address(one)) for one in down], "backends": len(nf.backends)}
    return status


def _has_failed(health: bytes, now_us: int) -> bool:
    """The classifier's clock is in the packets. Ours only ends the wait for an answer that never comes."""
    attempts, first_us, tried_us = HEALTH.unpack(health)
    return is_down(attempts, first_us, max(tried_us, now_us))

"""One failover through portal, agents and lab with the shipped failure detection: 3 probes, 10 ms apart.

On a busy machine 30 ms without CPU time is a failover too, so the test follows only the link that it cuts.
"""

from typing import Any

from nfvportal.agent.desired import DesiredStore
from tests.bed.branch_lab import BranchLab
from tests.device.wan.agent.branch import GATEWAYS, Branch, Pings
from tests.support.waiting import wait_until

SUBNET = 1
SHIPPED_DETECTION = """
from apps.wan.pairs.settings import DIRECT_PROBE_INTERVAL_MS
from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.inventory.desired_states import devices_mark
for pair in SitePair.objects.all():
    pair.probe_interval_ms = DIRECT_PROBE_INTERVAL_MS
    for name in ("probe_multiplier", "hold_max_s"):
        setattr(pair, name, SitePair._meta.get_field(name).default)
    pair.save()
    devices_mark([pair.gateway_a_id, pair.gateway_b_id])
"""


def applied_settings(site: BranchLab, gateway: str) -> dict[str, Any]:
    """Return the detection settings in the agent's own copy of its configuration; empty until it has applied them."""
    desired = DesiredStore(site.portal.paths.agents / gateway / "desired.json").load().get("wan.gateway")
    (device,) = [row for row in site.rows("/api/v1/inventory/devices/") if row["name"] == gateway]
    reports = site.rows(f"/api/v1/inventory/devices/{device['id']}/desired-states/")
    applied = {(row["role"], row["revision"]) for row in reports if row["apply_state"] == "applied"}
    if desired is None or desired.spec is None or ("wan.gateway", desired.revision) not in applied:
        return {}
    (pair,) = desired.spec["pairs"]
    return {
        "interval_ms": pair["probe"]["interval_ms"],
        "multiplier": pair["probe"]["multiplier"],
        "hold_max_s": pair["hold_down"]["max_s"],
    }


def test_a_cut_link_fails_over_with_the_shipped_defaults(portal) -> None:
    site = BranchLab(portal)
    portal.manage("shell", "--command", SHIPPED_DETECTION)
    shipped = {"interval_ms": 10, "multiplier": 3, "hold_max_s": 60}
    wait_until(
        lambda: all(applied_settings(site, gateway) == shipped for gateway in GATEWAYS),
        f"both gateways run with {shipped}",
        every_s=0.2,
    )
    site.wait_settled()
    branch = Branch(site.lab, site.portal.paths.agents)
    link = branch.link_of(SUBNET)

    site.lab.fault(link, "blackhole")

    wait_until(
        lambda: all(branch.link_of(SUBNET, gateway) != link for gateway in GATEWAYS),
        f"both kernels route the subnet over another link than {link}",
    )
    _, echoed = Pings(branch, 20, SUBNET).finish()
    assert echoed, "the subnet reaches the headquarters while the link is cut"

    def open_failovers() -> list[dict[str, Any]]:
        rows = site.failovers(link)
        return [row for row in rows if row["restored_at_s"] is None and len(row["reported_by"]) == 2]

    (failover,) = wait_until(open_failovers, "both gateways report the failover", every_s=0.2)
    assert sorted(failover["reported_by"]) == list(GATEWAYS)

    site.lab.clear(link)

    wait_until(
        lambda: any(row["id"] == failover["id"] and row["restored_at_s"] for row in site.failovers(link)),
        "the portal records the restoration",
        every_s=0.2,
    )

"""Whether a chain fits at an attachment point, beside the chains that run or are about to run there."""

import math
from collections import Counter
from dataclasses import replace
from typing import Any, Final

from apps.chains.engine.analysis.overlap import Rule
from apps.chains.engine.hybrid import Infeasible, Plan, leaves
from apps.chains.engine.plane.operators import ROUTES_MAX
from apps.chains.engine.plane.shim import PATH_MAX
from apps.chains.engine.planning.latency import utilization_of
from apps.chains.engine.planning.room import cores_of
from apps.chains.engine.planning.routes import plan_routes, split_by
from apps.chains.formats.definition import Definition
from apps.chains.formats.device_spec import NFS_MAX, PATHS_MAX
from apps.chains.mapping import planned_routes, rule_of
from apps.chains.selectors.attachments import server_statuses
from apps.chains.selectors.devices import attachment_errors
from apps.chains.selectors.nf_reports import servers_lacking, with_excluded_servers
from apps.chains.selectors.reservations import plans_at, plans_on
from apps.chains.services.calibration import constants_now, known_now
from apps.chains.services.plans import chain_to_plan, cores_used, servers_at_hand
from apps.chains.specs import CLASSIFIER_ROLE
from nfvportal.portal.inventory.models import Device, DeviceStatus
from nfvportal.portal.inventory.standby import active_machine

# A chain gets as many instances as keep its busiest NF below this load.
LOAD_MAX: Final = 0.7
# Each chain may have a return path, and one chain must be able to change.
CHAINS_MAX: Final = PATHS_MAX // 2 - 1
RATE_MIN_BPS: Final = 1e3
RATE_PRECISION: Final = 1.01
_RESOURCES: Final = {"link": "fabric", "device": "device", "match": "match"}


class Place:
    """An attachment point as one chain finds it. Only the constructor reads what other chains hold.

    Args:
        reserved_cores: promised elsewhere; taken from the servers in proportion to their free cores.
        skips_site_chain: the chain replaces the site's chains for its traffic, instead of running after them.
    """

    def __init__(
        self,
        definition: Definition,
        classifier: Device,
        reserved_cores: float = 0.0,
        *,
        skips_site_chain: bool = False,
    ) -> None:
        self._skips_site_chain = skips_site_chain
        name = definition["name"]
        self._classifier = classifier
        self._chain = with_excluded_servers(chain_to_plan(definition), servers_lacking())
        self._constants = constants_now(name)
        self.rate_bps = round(self._chain.rate_pps * self._chain.packet_bytes * 8)

        online = {
            each.name for each, status in server_statuses(classifier).items() if status == DeviceStatus.ONLINE
        }
        self._servers = [server for server in servers_at_hand(classifier) if server.name in online]
        others = list(plans_on(online).exclude(chain__name=name))
        self._nf_counts = Counter(
            leaf.server for plan in others for root, _ in planned_routes(plan) for leaf in leaves(root)
        )
        used = cores_used(others)
        free = {server.name: max(0.0, server.cores - used.get(server.name, 0.0)) for server in self._servers}
        self._free_cores = max(0.0, sum(free.values()) - reserved_cores)
        share = self._free_cores / sum(free.values()) if self._free_cores else 0.0
        self._usage = {server.name: server.cores - share * free[server.name] for server in self._servers}

        rules = [rule_of(plan.chain, plan) for plan in plans_at(classifier).exclude(chain__name=name)]
        self._rule = Rule(name, definition["match"], definition["priority"], PATH_MAX + 1)
        self._overlapping = [rule for rule in rules if rule.meets(self._rule)]
        self._obstacle = self._find_obstacle(len({rule.chain for rule in rules}))

    def _find_obstacle(self, chain_count: int) -> Infeasible | None:
        """Return what rules the place out at any rate."""
        device = self._classifier
        if active_machine(device, CLASSIFIER_ROLE).status != DeviceStatus.ONLINE:
            return Infeasible("device", f"The agent of {device.name} is not connected.")
        if error := attachment_errors([device.pk]).get(device.pk):
            return Infeasible("device", f"{device.name} has a fault: {error}.")
        if not self._servers:
            return Infeasible("device", f"No chain server of {device.name} is available.")
        if chain_count >= CHAINS_MAX:
            return Infeasible("device", f"{device.name} already has {chain_count} chains.")
        return self._match_conflict()

    def _match_conflict(self) -> Infeasible | None:
        """Return the conflict with a managed chain that has some of the traffic already."""
        name = self._classifier.name
        for rule in self._overlapping:
            if rule.is_managed:
                reason = f"Chain {rule.chain} already takes some of this traffic at {name}."
                return Infeasible("match", reason)
        return None

    def _warnings(self) -> list[str]:
        if not self._skips_site_chain:
            return []
        return sorted({f"This traffic will bypass chain {rule.chain}." for rule in self._overlapping})

    def plan(self, rate_bps: float) -> Plan | Infeasible:
        """Return the best plan at a rate, or why there is none."""
        if self._obstacle:
            return self._obstacle
        chain = replace(self._chain, rate_pps=rate_bps / 8 / self._chain.packet_bytes)
        if split_by(chain):
            load = max(utilization_of(chain.rate_pps, nf.service.mean_us) for nf in chain.nfs)
            chain = replace(chain, instances=min(ROUTES_MAX, math.ceil(load / LOAD_MAX)))
        nf_count = len(chain.nfs) * chain.instances
        servers = [server for server in self._servers if self._nf_counts[server.name] + nf_count <= NFS_MAX]
        if not servers:
            return Infeasible(
                "device", f"Each chain server would exceed its limit of {NFS_MAX} NF instances."
            )
        return plan_routes(chain, servers, self._constants, usage=self._usage, known=known_now(chain))

    def _max_rate_bps(self) -> int:
        """Return the highest rate that fits, given that the requested one does not."""
        low, high = RATE_MIN_BPS, float(self.rate_bps)
        if isinstance(self.plan(low), Infeasible):
            return 0
        while high > low * RATE_PRECISION:
            middle = math.sqrt(low * high)
            low, high = (middle, high) if isinstance(self.plan(middle), Plan) else (low, middle)
        return int(low)

    def report(self) -> dict[str, Any]:
        """Return an entry of the query ``chains.places``."""
        answer = self.plan(self.rate_bps)
        common = {
            "attachment": self._classifier.name,
            "site": self._classifier.site.name,
            "needed_cores": sum(cores_of(self._chain, nf) for nf in self._chain.nfs),
            "free_cores": self._free_cores,
        }
        if isinstance(answer, Infeasible):
            return {
                **common,
                "fits": False,
                "resource": _RESOURCES.get(answer.kind, "cpu"),
                "reason": answer.witness,
                "latency_p50_ms": None,
                "latency_p99_ms": None,
                "max_rate_bps": self._max_rate_bps(),
                "servers": [],
                "warnings": [],
            }
        roots = answer.split.roots if answer.split else (answer.root,)
        return {
            **common,
            "fits": True,
            "resource": "",
            "reason": "",
            "latency_p50_ms": float(answer.prediction.p50_us) / 1000,
            "latency_p99_ms": float(answer.prediction.p99_us) / 1000,
            "max_rate_bps": self.rate_bps,
            "servers": sorted({leaf.server for root in roots for leaf in leaves(root)}),
            "warnings": self._warnings(),
        }

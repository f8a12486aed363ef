"""What the upgrade to 0.13 does with chains that were deployed while a packet took only the first one that matched.

All of them apply now. A chain keeps skipping a firewall or a translation, since those could cut its traffic off. The
plans of that time have no ``skips``, so they follow the chain's; see ``rule_of``.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from apps.chains.engine.analysis.overlap import Rewriting
from apps.chains.engine.appliances import BRIDGE, ROUTER
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.plane.return_path import functions_back
from apps.chains.mapping import planned_chain, rule_of
from apps.chains.models import Chain, Deployment, Plan
from apps.chains.selectors import implementations_by_type
from apps.chains.selectors.hidden_sources import hidden_by
from apps.chains.selectors.stacking import plans_with
from apps.chains.services.deployment_requests import deployment_state
from apps.chains.services.insertion import insertion_index, unused_name
from nfvportal.portal.config.section import Data
from nfvportal.portal.config.upgrade.values import History, SafeValue
from nfvportal.portal.inventory.models import Device

_FILTERS: Final = ("firewall", "nftables")
# An appliance may be one.
_FIREWALLS: Final = (*_FILTERS, BRIDGE, ROUTER)
_INSPECTING: Final = ("suricata_ips", "ips", "url_filter")
_DENYING_NF: Final = "denied-hosts"


def skips_of_chain(row: Chain, stored: Data, history: History) -> Iterator[SafeValue]:
    """Make the skips explicit that must stay, and then offer to remove those of firewalls."""
    if history.was_chosen("skips") or (live := _live(row)) is None:
        return
    plans = plans_with(live.plan)
    if not stored["skips"]:
        if "skips" not in live.plan.content and (kept := list(_kept_skips(live.plan, list(plans.values())))):
            yield SafeValue(_skipping_values(live.plan, kept, stored) | _deployment(row))
        return
    skipped = [plans[name] for name in stored["skips"] if name in plans]
    if not (firewalls := [plan for plan in skipped if _nfs_of(plan, _FIREWALLS)]):
        return
    names = [plan.chain.name for plan in firewalls]
    risk = f"Its traffic skips the firewall of {', '.join(names)}. Passing it ends the connections that it denies."
    if _translates(live.plan) and any(map(_translates, firewalls)):
        # Both cannot translate the same traffic, so the skip must stay.
        if (nfs := _with_copies(stored["nfs"], firewalls, _FILTERS)) != stored["nfs"]:
            yield SafeValue({"nfs": nfs} | _deployment(row), risk)
        return
    values: Data = {"skips": [name for name in stored["skips"] if name not in names]}
    if not values["skips"] and not history.was_chosen("is_one_way", preselected=False, default=False):
        values["is_one_way"] = False
    yield SafeValue(values | _deployment(row), risk)


def hidden_hosts_of_chain(row: Chain, stored: Data, history: History) -> Iterator[SafeValue]:
    """Offer to deny the hosts that a NAT hides from the gateway's zone rules and blocks."""
    nfs = stored["nfs"]
    if (live := _live(row)) is None or any(nf["name"] == _DENYING_NF for nf in nfs):
        return
    for gateway in Device.objects.filter(pk=live.device_ids[CLASSIFIER]):
        if hidden := sorted(hidden_by(live.plan, gateway)):
            rules = [{"action": "deny", "src": prefix} for prefix in hidden]
            params = {"default": "allow", "is_stateful": False, "rules": rules}
            added, at = {"name": _DENYING_NF, "type": "firewall", "params": params}, insertion_index(nfs)
            risk = (
                f"Its NAT hides {', '.join(hidden)} from the zone rules and blocks at {gateway.name}. A firewall "
                "before the NAT denies all their traffic. To deny less, name a network or MAC address in those rules."
            )
            yield SafeValue({"nfs": [*nfs[:at], added, *nfs[at:]]} | _deployment(row), risk)


def _live(chain: Chain) -> Deployment | None:
    return chain.deployments.filter(is_active=True).select_related("plan__chain__managed").first()


def _deployment(chain: Chain) -> Data:
    """A user's saved changes that are not live must not be deployed with it."""
    return {"deployed": True} if deployment_state(chain) else {}


def _nfs_of(plan: Plan, implementations: Sequence[str]) -> list[Any]:
    by_type = implementations_by_type()
    return [nf for nf in plan.inputs["nfs"] if by_type.get(nf["type"]) in implementations]


def _translates(plan: Plan) -> bool:
    return rule_of(plan.chain, plan).rewrites is Rewriting.ADDRESSES


def _kept_skips(plan: Plan, plans: Sequence[Plan]) -> Iterator[Plan]:
    """Yield the plans from which one took traffic, and that have a firewall or translate."""
    own = rule_of(plan.chain, plan)
    for other in plans:
        rule = rule_of(other.chain, other)
        is_outranked = not rule.is_managed and own.rank < rule.rank and own.meets(rule)
        if is_outranked and (_translates(other) or _nfs_of(other, _FIREWALLS)):
            yield other


def _skipping_values(plan: Plan, skipped: Sequence[Plan], stored: Data) -> Data:
    """Return the values with which a chain skips others, and still has their intrusion prevention and web filters."""
    nfs = _with_copies(stored["nfs"], skipped, _INSPECTING)
    values: Data = {"skips": sorted(other.chain.name for other in skipped), "nfs": nfs}
    if not functions_back(planned_chain(plan)):
        # A return path, from a copied function or a new default, would let connections from outside skip them too.
        values["is_one_way"] = True
    return values


def _with_copies(own: Sequence[Any], plans: Sequence[Plan], implementations: Sequence[str]) -> list[Any]:
    """Return a chain's NFs, and copies of those of some types that only other plans have."""
    nfs = list(own)
    for plan in plans:
        names = {nf["name"] for nf in _nfs_of(plan, implementations)}
        for nf in (nf for nf in planned_chain(plan).nfs if nf.name in names):
            if not any(one["type"] == nf.type and _includes(one["params"], nf.params) for one in nfs):
                name = unused_name(nf.name, {one["name"] for one in nfs})
                nfs.insert(insertion_index(nfs), {"name": name, "type": nf.type, "params": dict(nf.params)})
    return nfs


def _includes(params: Data, other: Any) -> bool:
    """Whether a function has the lists and rules of another one, for all networks or the same ones."""
    if params.get("networks") and params["networks"] != other.get("networks"):
        return False
    return all(
        params.get(name) == value
        for name, value in other.items()
        if name != "networks" and not isinstance(value, bool)
    )

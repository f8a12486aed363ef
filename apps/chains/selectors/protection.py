"""Which live functions the connections from each network of a gateway pass."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from apps.chains.coverage import coverage_of
from apps.chains.engine.analysis.overlap import Rewriting, Rule
from apps.chains.engine.analysis.stack import Stack
from apps.chains.engine.nfs.web_policy import EVERY_NAME
from apps.chains.formats.websites import URL_FILTER, Allowed, allowed_of
from apps.chains.models import Deployment, DeploymentStatus
from apps.chains.resolver_traffic import resolver_obstacles
from apps.chains.selectors import implementations_by_type
from apps.chains.selectors.rule_sets import awaited_rule_sets
from apps.chains.selectors.stacking import stack_of
from apps.chains.specs import attachment_of
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.site_networks import network_prefixes


@dataclass(frozen=True, slots=True)
class Protection:
    """The functions that all, some or none of a network's traffic passes, as ``function (chain)``, in order.

    ``dns_obstacle`` is the NF that keeps its queries to the gateway from an inspector.
    """

    network: str
    is_inspected: bool
    dns_obstacle: str = ""
    always: list[str] = field(default_factory=list)
    partly: list[str] = field(default_factory=list)
    never: list[str] = field(default_factory=list)


def protection_of(classifier: Device) -> Iterator[Protection]:
    """Yield an entry for each named network; none if no chain is live."""
    active = Deployment.objects.filter(is_active=True, device_ids__classifier=classifier.pk)
    live = active.exclude(status=DeploymentStatus.APPLYING)
    plans = {row.plan.chain.name: row.plan for row in live.select_related("plan__chain__managed")}
    if not plans:
        return
    stack, prefixes = stack_of(plans.values()), network_prefixes(classifier)
    uninspected = coverage_of(attachment_of(classifier)).skipped
    by_chain = {plan.chain: plan for plan in plans.values()}
    obstacles = resolver_obstacles(attachment_of(classifier), by_chain, implementations_by_type())
    for network in sorted(prefixes):
        found = Protection(network, network not in uninspected, obstacles.get(network, ""))
        traffic = Rule("", {"networks": [network]}, 0, 0, site_networks=prefixes)
        for rule in (one for one in stack.rules if found.is_inspected and one.meets(traffic)):
            names = _list_for(found, stack, rule, traffic)
            for nf in plans[rule.chain].inputs["nfs"]:
                if (share := _share_of(nf["params"], traffic, prefixes)) is not None and not _is_idle(
                    nf, network
                ):
                    target = found.partly if names is found.always and not share else names
                    target.append(f"{nf['name']} ({rule.chain})")
        yield found


def _list_for(found: Protection, stack: Stack, rule: Rule, traffic: Rule) -> list[str]:
    """Return the list for a chain that matches some of a network's traffic."""
    skipping = [other for other in stack.skipping(rule) if other.meets(traffic)]
    if any(other.covers(traffic) or other.covers(rule) for other in skipping):
        return found.never
    translating = (one for one in stack.rules if one.rewrites is Rewriting.ADDRESSES and not one.is_managed)
    is_hidden = rule.is_managed and bool(rule.match) and any(one.meets(traffic) for one in translating)
    return found.always if rule.covers(traffic) and not (skipping or is_hidden) else found.partly


def _share_of(params: Mapping[str, Any], traffic: Rule, prefixes: Mapping[str, Sequence[str]]) -> bool | None:
    """Return whether a function's own limits include all of some traffic; ``None`` if they include none of it."""
    if networks := params.get("networks"):
        return Rule("", {"networks": networks}, 0, 0, site_networks=prefixes).covers(traffic) or None
    return not params.get("sources")


def _is_idle(nf: Mapping[str, Any], network: str) -> bool:
    """Whether a filter exempts a network, or an inspector has no rules yet."""
    if nf["type"] == URL_FILTER:
        return Allowed(EVERY_NAME, network) in allowed_of(nf["params"])
    return not nf["params"].get("rules") and bool(awaited_rule_sets([nf["params"]]))

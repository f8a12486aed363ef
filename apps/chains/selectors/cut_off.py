"""Which live chains could cut off a network that their attachment point begins to inspect."""

from collections.abc import Mapping, Sequence
from ipaddress import ip_network
from typing import Any, Final

from apps.chains.engine.analysis.overlap import Rule
from apps.chains.engine.appliances import BRIDGE, ROUTER
from apps.chains.engine.chain import NfInstance
from apps.chains.mapping import planned_chain, rule_of, with_plain_params
from apps.chains.selectors import implementations_by_type
from apps.chains.selectors.reservations import plans_at
from nfvportal.portal.inventory.models import Device

_CONDITIONS: Final = ("dst", "proto", "src_port", "dst_port")
_ANY: Final[tuple[object, ...]] = (None, "", "any", [])


def chains_cutting_off(classifier: Device, prefixes: Sequence[str]) -> list[str]:
    """Return the chains that match a network's traffic, and may deny whatever their rules do not name."""
    types, names = implementations_by_type(), set()
    for plan in plans_at(classifier):
        rule = rule_of(plan.chain, plan)
        matched = [prefix for prefix in prefixes if rule.meets(Rule("", {"src": prefix}, 0, 0))]
        nfs = with_plain_params(planned_chain(plan), plan, types).nfs
        if any(_may_deny_all(types.get(nf.type, ""), nf, prefix) for nf in nfs for prefix in matched):
            names.add(plan.chain.name)
    return sorted(names)


def has_drop_rules(params: Mapping[str, Any]) -> bool:
    """Whether an ``nftables`` NF drops anything. Its rules are free text, so the portal cannot tell what."""
    return "drop" in str(params.get("ruleset", ""))


def _may_deny_all(implementation: str, nf: NfInstance, prefix: str) -> bool:
    if implementation == "firewall":
        return _last_action(nf.params, prefix) != "allow"
    if implementation == "nftables":
        return has_drop_rules(nf.params)
    return implementation in (BRIDGE, ROUTER) and nf.profile.drops


def _last_action(params: Mapping[str, Any], prefix: str) -> str:
    """Return what a firewall does with the packets from a prefix that no more specific rule matches."""
    network = ip_network(prefix, strict=False)
    for rule in params.get("rules", ()):
        source = network if rule.get("src") in _ANY else ip_network(rule["src"], strict=False)
        is_covering = source.prefixlen <= network.prefixlen and network.network_address in source
        if is_covering and all(rule.get(name) in _ANY for name in _CONDITIONS):
            return str(rule["action"])
    return str(params.get("default", "deny"))

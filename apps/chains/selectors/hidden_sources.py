"""Finds the denials of a gateway's own firewall that a chain's NAT defeats, because that firewall comes after it."""

from collections.abc import Iterator
from dataclasses import replace
from ipaddress import ip_address, ip_network

from apps.chains.mapping import planned_chain, rule_of
from apps.chains.models import NfType, Plan
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.site_networks import denied_sources


def hidden_source_warnings(plan: Plan, gateway: Device) -> Iterator[str]:
    """Yield a sentence for each NAT of a plan that translates denied addresses into one that is not denied."""
    if not (denied := [ip_network(each) for each in denied_sources(gateway) if ":" not in each]):
        return
    rule = rule_of(plan.chain, plan)
    matched = [each for each in denied if rule.meets(replace(rule, match={"src": str(each)}))]
    types = set(NfType.objects.filter(implementation="nat").values_list("slug", flat=True))
    for nf in (nf for nf in planned_chain(plan).nfs if nf.type in types and nf.params):
        inside, public = (
            ip_network(str(nf.params["inside"]), strict=False),
            ip_address(str(nf.params["public"])),
        )
        if hidden := [str(each) for each in matched if each.overlaps(inside) and public not in each]:
            yield (
                f"Zone rules and blocks at {gateway.name} no longer see {', '.join(hidden)} after {nf.name}. "
                "Name a network or MAC address there, or move them into a firewall before the NAT"
            )

"""Finds the denials of a gateway's own firewall that a chain's NAT would defeat, because it comes first."""

from collections.abc import Collection, Iterator
from dataclasses import replace
from ipaddress import ip_address, ip_network

from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.mapping import planned_chain, rule_of
from apps.chains.models import Deployment, NfType, Plan
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.site_networks import denied_sources


def hidden_by(plan: Plan, gateway: Device) -> dict[str, str]:
    """Return the denied prefixes that a plan translates into an address outside them, each with its NAT."""
    if not (denied := [ip_network(each) for each in denied_sources(gateway) if ":" not in each]):
        return {}
    rule = rule_of(plan.chain, plan)
    matched = [each for each in denied if rule.meets(replace(rule, match={"src": str(each)}))]
    types = set(NfType.objects.filter(implementation="nat").values_list("slug", flat=True))
    hidden: dict[str, str] = {}
    for nf in (nf for nf in reversed(planned_chain(plan).nfs) if nf.type in types and nf.params):
        inside = ip_network(str(nf.params["inside"]), strict=False)
        public = ip_address(str(nf.params["public"]))
        hidden |= {str(each): nf.name for each in matched if each.overlaps(inside) and public not in each}
    return hidden


def hidden_sources(gateway_ids: Collection[int]) -> Iterator[tuple[str, str, str]]:
    """Yield the denied prefixes that the chains on some gateways hide, as gateway, prefix and NF."""
    rows = Deployment.objects.filter(is_installed=True, device_ids__classifier__in=list(gateway_ids))
    for slug in NfType.objects.filter(implementation="nat").values_list("slug", flat=True):
        for row in rows.filter(plan__inputs__nfs__contains=[{"type": slug}]).select_related(
            "plan__chain__managed"
        ):
            for gateway in Device.objects.filter(pk=row.device_ids[CLASSIFIER]):
                for prefix, nf in hidden_by(row.plan, gateway).items():
                    yield gateway.name, prefix, f"{nf} of the chain {row.plan.chain.name}"


def hidden_sources_check(plan: Plan, gateway: Device) -> None:
    """Raise ``InvalidInputError`` if a plan would hide a denied source that is not hidden yet."""
    if not (hidden := hidden_by(plan, gateway)):
        return
    if added := sorted(hidden.keys() - {prefix for _, prefix, _ in hidden_sources([gateway.pk])}):
        limit = (
            f"{hidden[added[0]]} would hide {', '.join(added)} from the zone rules and blocks at {gateway.name}. "
            "Name a network or MAC address there, or move them into a firewall before the NAT"
        )
        raise InvalidInputError("plan", limit)

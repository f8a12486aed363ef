"""Which networks' DNS with their gateway passes the chains, so that signatures for domains match.

Other traffic to the gateway never does. A firewall in a chain passes these queries; see ``with_plain_params``.
"""

from collections.abc import Mapping
from typing import Final

from apps.chains.coverage import coverage_of, mode_of
from apps.chains.engine.analysis.overlap import Rule
from apps.chains.engine.chain import NfInstance
from apps.chains.engine.nfs.connections import DNS_PORT
from apps.chains.engine.profiles import Flag
from apps.chains.formats.named_params import SURICATA
from apps.chains.mapping import planned_chain, rule_of
from apps.chains.models import AttachmentMode, AttachmentPoint, Chain, Plan
from nfvportal.portal.inventory.site_networks import network_prefixes, resolver_addresses, routed_networks

INSPECTORS: Final = ("ids", "ips", *SURICATA)
# They drop or change packets, but not a host's queries.
_HARMLESS: Final = (
    *INSPECTORS,
    "firewall",
    "url_filter",
    "load_balancer",
    "header_enrichment",
    "rate_limiter",
)


def resolver_obstacles(
    point: AttachmentPoint, plans: Mapping[Chain, Plan], types: Mapping[str, str]
) -> dict[str, str]:
    """Return each network whose queries an inspector should see -> the NF that prevents it, or nothing.

    Args:
        plans: the live ones at the attachment point.
        types: implementations by slug.
    """
    has_inspector = any(
        types.get(nf["type"]) in INSPECTORS for plan in plans.values() for nf in plan.inputs["nfs"]
    )
    if not has_inspector or mode_of(point) != AttachmentMode.ROUTED:
        return {}
    addresses, prefixes = resolver_addresses(point.device), network_prefixes(point.device)
    chains = [(rule_of(chain, plan), planned_chain(plan).nfs) for chain, plan in plans.items()]
    obstacles = {}
    for network in sorted(prefixes.keys() - coverage_of(point).skipped.keys()):
        queries = [
            Rule(
                "",
                {"networks": [network], "dst": address, "proto": proto, "dst_port": [DNS_PORT]},
                0,
                0,
                site_networks=prefixes,
            )
            for address in addresses
            for proto in ("udp", "tcp")
        ]
        nfs = [nf for rule, own in chains if any(map(rule.meets, queries)) for nf in own]
        if any(types.get(nf.type) in INSPECTORS for nf in nfs):
            obstacles[network] = next((nf.name for nf in nfs if not _is_harmless(nf, types)), "")
    return obstacles


def resolver_ingress(
    point: AttachmentPoint, plans: Mapping[Chain, Plan], types: Mapping[str, str]
) -> tuple[str, ...]:
    """Return the interfaces whose queries are diverted. The arguments are those of ``resolver_obstacles``."""
    obstacles = resolver_obstacles(point, plans, types)
    interfaces = routed_networks(point.device) if obstacles else {}
    wanted = {interfaces[name] for name in obstacles.keys() & interfaces}
    return tuple(sorted(wanted - {interfaces.get(name) for name, nf in obstacles.items() if nf}))


def _is_harmless(nf: NfInstance, types: Mapping[str, str]) -> bool:
    profile = nf.profile
    changes = (
        profile.writes or profile.adds_header or profile.removes_header or Flag.TERMINATES in profile.flags
    )
    return types.get(nf.type) in _HARMLESS or not (profile.drops or changes)

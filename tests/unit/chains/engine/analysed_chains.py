"""Chains for the dependency analysis, and its expected results."""

import itertools
from dataclasses import replace

from apps.chains.engine.analysis.pairs import pair_verdict
from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.chain import Chain, NfInstance
from apps.chains.engine.hybrid import VerdictKind
from apps.chains.engine.profiles import ActionProfile

# NFP's table: shares of six types in percent; its cache is no barrier.
SHARES = {"firewall": 26, "ids": 20, "media_gateway": 19, "load_balancer": 10, "cache": 10, "vpn": 7}


def golden_profile(slug: str) -> ActionProfile:
    """Return a profile as in NFP's table."""
    profile = CATALOGUE[slug].profile
    return replace(profile, flags=frozenset()) if slug == "cache" else profile


def chain_of(*slugs: str) -> Chain:
    """Return a chain of types that come with the product."""
    nfs = (NfInstance(slug, slug, CATALOGUE[slug].profile, CATALOGUE[slug].service) for slug in slugs)
    return Chain("test", tuple(nfs), 1000)


def golden_shares() -> tuple[float, float]:
    """Return the percent of NFP's ordered pairs that can run in parallel, and of those that need no copy."""
    total = parallel = free = 0
    for first, second in itertools.permutations(SHARES, 2):
        weight = SHARES[first] * SHARES[second]
        kind = pair_verdict(golden_profile(first), golden_profile(second)).kind
        total += weight
        parallel += weight * (kind != VerdictKind.NO)
        free += weight * (kind == VerdictKind.OK)
    return 100 * parallel / total, 100 * free / total

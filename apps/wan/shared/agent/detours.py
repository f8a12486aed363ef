"""Which traffic classes leave their subnet's link, because it is one of their last-resort links."""

from collections.abc import Mapping
from itertools import product

from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.engine.addresses import version_of
from nfvportal.datapath.linux.nftables import FAMILIES


def class_detours(pair: PairSpec, mapping: Mapping[str, str]) -> dict[str, dict[int, int]]:
    """Return class -> virtual subnet -> the one whose way it takes instead; empty where all ride where they may.

    Args:
        mapping: index, as text -> link that the subnet rides on now.
    """
    rates = {link.name: link.rate_bps for link in pair.links}
    riding = {index: mapping[str(index)] for index in pair.subnets if mapping.get(str(index)) in rates}
    found: dict[str, dict[int, int]] = {}
    for each, version in product(pair.classes, FAMILIES):
        own = [index for index in riding if version_of(pair.subnets[index]) == version]
        free = [index for index in own if riding[index] not in each.avoids]
        if free and len(free) < len(own):
            best = max(free, key=lambda index: (rates[riding[index]], -index))
            found.setdefault(each.name, {}).update({index: best for index in own if index not in free})
    return found

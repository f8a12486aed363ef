"""Runs the TCP proxy between addresses that are in no LAN network, so that a renumbering ends no other connections."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from apps.wan.formats.pair_spec import PairSpec
from apps.wan.internet.portal.specs import needs_proxy
from apps.wan.lan.engine.values import headquarters_prefix, is_proxy_subnet
from apps.wan.lan.portal.models import LanNetwork
from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.inventory.held import held_devices


class LastingProxies:
    """A gateway has such addresses if it has networks. A held headquarters does not know them yet.

    Args:
        networks: of the pairs' headquarters at least.
    """

    def __init__(self, pairs: Collection[SitePair], networks: Mapping[int, Sequence[LanNetwork]]) -> None:
        self._networks = networks
        held = held_devices({pair.gateway_b_id for pair in pairs if needs_proxy(pair)})
        self._held_ids = {device.standby_for_id or device.pk for device in held}

    def extended(self, spec: PairSpec, pair: SitePair) -> PairSpec:
        """Return the spec of a pair with these addresses first. The route outlasts the proxy, as its connections do."""
        if pair.gateway_b_id in self._held_ids:
            return spec
        proxy = spec.proxy
        if proxy:
            addresses = sorted(proxy.addresses, key=lambda each: not is_proxy_subnet(f"{each}/32"))
            proxy = replace(proxy, addresses=tuple(addresses))
        if not self._networks.get(pair.gateway_b_id):
            return replace(spec, proxy=proxy)
        prefix = headquarters_prefix(pair.gateway_b_id)
        address = prefix.removesuffix("/32")
        if spec.side == "b":
            return replace(spec, proxy=proxy and replace(proxy, addresses=(address, *proxy.addresses)))
        routed = (*spec.more_prefixes, prefix)
        return replace(spec, proxy=proxy and replace(proxy, peer=address), more_prefixes=routed)

"""The source address of the gateway's own packets to another site."""

from collections.abc import Sequence

from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.engine.addresses import is_within, of_version, version_of
from nfvportal.datapath.linux.uplinks import interface_addresses


def lan_source(pair: PairSpec, target: str, lan_prefixes: Sequence[str]) -> str:
    """Return the gateway's LAN address if the target is at the other site: site routes depend on the source."""
    remote = pair.remote_prefixes if pair.side == "a" else (*pair.subnets.values(), *pair.lan_prefixes)
    if not any(is_within(target, prefix) for prefix in remote):
        return ""
    wan = {link.tunnel.underlay if link.tunnel else link.interface for link in pair.links}
    interfaces = sorted(interface_addresses().items(), key=lambda item: item[0] in wan)
    held = [each.partition("/")[0] for _, addresses in interfaces for each in addresses]
    prefixes = of_version(version_of(target), lan_prefixes)
    return next((address for prefix in prefixes for address in held if is_within(address, prefix)), "")

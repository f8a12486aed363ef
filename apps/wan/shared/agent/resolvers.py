"""Finds the name servers that work through a provider."""

import time
from collections.abc import Collection
from typing import Final

from apps.wan.formats.pair_spec import MAX_NAME_SERVERS
from apps.wan.internet.engine.policy import PRIVATE
from apps.wan.shared.engine.addresses import of_version
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.agent.portal_names import system_name_servers
from nfvportal.datapath.linux.dhcp_leases import leased_name_servers
from nfvportal.datapath.linux.uplinks import Uplink, interface_addresses

KEPT_S: Final = 30.0


class ProviderResolvers:
    """Remembers each uplink's name servers for ``KEPT_S``, because finding a lease reads many files."""

    def __init__(self) -> None:
        self._known: dict[str, tuple[Uplink, float, tuple[str, ...]]] = {}

    def find(self, uplink: Uplink, networks: Collection[str]) -> tuple[str, ...]:
        """Return those of the DHCP lease; without any, the router and the machine's own that the provider reaches.

        Args:
            networks: the uplink's prefixes.
        """
        known, until_s, servers = self._known.get(uplink.interface, (None, 0.0, ()))
        if known != uplink or time.monotonic() >= until_s:
            own = of_version(4, system_name_servers())
            reached = [each for each in own if containing(each, networks) or not containing(each, PRIVATE)]
            held = interface_addresses().get(uplink.interface, [])
            leased = leased_name_servers(uplink.interface, uplink.index, held)
            found = [*map(str, leased)] or [uplink.router, *reached]
            servers = tuple(dict.fromkeys(filter(None, found)))[:MAX_NAME_SERVERS]
            self._known[uplink.interface] = uplink, time.monotonic() + KEPT_S, servers
        return servers

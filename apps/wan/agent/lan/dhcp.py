"""Gives the hosts of a branch their addresses, by dnsmasq: nothing has to be set on them.

IPv6: every virtual subnet is advertised, so a host has an address in each. IPv4: DHCP gives a host one address, of the
upper half of the default subnet; the TCP proxy spreads its connections.
"""

from collections.abc import Collection, Iterator
from ipaddress import ip_interface, ip_network
from pathlib import Path
from typing import Final

from apps.wan.engine.addresses import of_version, version_of
from apps.wan.formats.pair_spec import PairSpec
from nfvportal.lib.errors import InvalidInputError
from nfvportal.linux.daemons import Daemon
from nfvportal.linux.uplinks import held_addresses

COMMAND: Final = "dnsmasq --conf-file={}.conf --pid-file={}.pid --dhcp-leasefile={}.leases"
# No DNS. A lease that it does not know, as one of the site's other gateway, is renewed.
GENERAL: Final = ("port=0", "bind-dynamic", "dhcp-authoritative", "quiet-ra")
# Seconds between two advertisements, and for how long hosts believe one. Android ignores lifetimes below 180 s.
ADVERTISED: Final = "60,1800"
# A gateway and its standby advertise different addresses, so hosts must forget the former router quickly.
ADVERTISED_WITH_STANDBY: Final = "4,12"


class DhcpServer:
    """Keeps dnsmasq in line with the site pairs. Its calls wait for commands."""

    def __init__(self, state_dir: Path) -> None:
        self._daemon = Daemon("dnsmasq-base", state_dir, COMMAND)

    def reconcile(self, pairs: Collection[PairSpec], shared: Collection[tuple[str, str]] = ()) -> None:
        """Serve the hosts of those site pairs that ask for it, in all subnets where that can be done.

        Args:
            shared: addresses that move between the site's two gateways: hosts are told these.

        Raises:
            InvalidInputError: the device lacks something, or another program serves them; says what.
        """
        served = {
            ip_network(prefix): pair.name_servers
            for pair in pairs
            for index, prefix in pair.subnets.items()
            if pair.name_servers and (version_of(prefix) == 6 or index in pair.single_path)
        }
        places = [*sorted(held_addresses(), reverse=True), *shared] if served else []
        own = {ip_interface(address).network: (name, address) for name, address in places}
        lines = [
            line
            for at, (network, servers) in enumerate(served.items())
            if network in own
            for line in _lines(
                f"subnet{at}", *own[network], servers, ADVERTISED_WITH_STANDBY if shared else ADVERTISED
            )
        ]
        try:
            self._daemon.reconcile("\n".join([*GENERAL, *dict.fromkeys(lines), ""]) if lines else "")
        except OSError as error:
            raise InvalidInputError("name_servers", f"DHCP is not running: {error}") from error
        if missing := ", ".join(str(network) for network in served if network not in own):
            raise InvalidInputError(
                "name_servers", f"cannot serve {missing}: this device has no address there"
            )


def _lines(
    tag: str, interface: str, address: str, name_servers: Collection[str], timing: str
) -> Iterator[str]:
    """Yield the settings for the subnet of one of our addresses."""
    network = ip_interface(address).network
    servers = of_version(network.version, name_servers)
    yield f"interface={interface}"
    if network.version == 4:
        yield f"dhcp-range=set:{tag},{network[network.num_addresses // 2]},{network[-2]},{network.netmask},1h"
        yield f"dhcp-option=tag:{tag},option:router,{ip_interface(address).ip}"
        yield ",".join([f"dhcp-option=tag:{tag},option:dns-server", *servers])
    else:
        yield f"dhcp-range=set:{tag},{network[0]},ra-only,64,1h"
        yield ",".join([f"dhcp-option=tag:{tag},option6:dns-server", *(f"[{each}]" for each in servers)])
        yield f"ra-param={interface},{timing}"

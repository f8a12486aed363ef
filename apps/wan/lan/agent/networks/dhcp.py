"""Runs dnsmasq: DHCP and DNS for LAN networks, and DHCP for the site pairs that have only ``name_servers``.

Such a pair advertises every IPv6 subnet, so a host has an address in each. For IPv4 a host gets one address, of the
upper half of the default subnet.
"""

from collections.abc import Collection, Iterator
from ipaddress import ip_interface, ip_network
from pathlib import Path
from typing import Final

from apps.wan.formats.lan_spec import NO_LAN, LanSpec
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.lan.agent.networks.dnsmasq import dhcp_lines, dns_lines, reservations_in, router_lifetimes_in
from apps.wan.lan.agent.networks.leases import LeaseFile
from apps.wan.shared.agent.name_servers import Upstream, accepted_settings
from apps.wan.shared.engine.addresses import of_version, version_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.daemons import Daemon
from nfvportal.datapath.linux.uplinks import held_addresses

COMMAND: Final = "dnsmasq --conf-file={}.conf --pid-file={}.pid --dhcp-leasefile={}.leases"
# A lease that it does not know, as one of the site's other gateway, is renewed.
GENERAL: Final = ("bind-dynamic", "dhcp-authoritative", "quiet-ra")
# Seconds between two advertisements, and for how long hosts believe one. Android ignores lifetimes below 180 s.
ADVERTISED: Final = "60,1800"
# A gateway and its standby advertise different addresses, so hosts must forget the former router quickly.
ADVERTISED_WITH_STANDBY: Final = "4,12"
NO_UPSTREAM: Final = Upstream()


class DhcpServer:
    """Keeps dnsmasq in line with the spec. Its calls wait for commands.

    Attributes:
        rejected: the settings that dnsmasq runs without, each with its reason.
    """

    def __init__(self, state_dir: Path) -> None:
        self._daemon = Daemon("dnsmasq-base", state_dir, COMMAND)
        self.leases = LeaseFile(state_dir)
        self.rejected: list[str] = []
        self._wanted = self._accepted = ""

    def reconcile(
        self,
        pairs: Collection[PairSpec],
        shared: Collection[tuple[str, str]] = (),
        lan: LanSpec = NO_LAN,
        upstream: Upstream = NO_UPSTREAM,
    ) -> None:
        """Serve the LAN networks, and the other subnets of the site pairs that ask for it, as far as possible.

        Args:
            shared: addresses that move between the site's two gateways: hosts are told these.

        Raises:
            InvalidInputError: the device lacks something, or another program serves them; says what.
        """
        networks = {prefix for network in lan.networks for prefix in network.prefixes}
        timing = ADVERTISED_WITH_STANDBY if shared else ADVERTISED
        served = {
            ip_network(prefix): pair.name_servers
            for pair in pairs
            for index, prefix in pair.subnets.items()
            if pair.name_servers and (version_of(prefix) == 6 or index in pair.single_path)
            if prefix not in networks
        }
        places = [*sorted(held_addresses(), reverse=True), *shared] if served else []
        own = {ip_interface(address).network: (name, address) for name, address in places}
        lines = [
            line
            for at, (network, servers) in enumerate(served.items())
            if network in own
            for line in _lines(f"subnet{at}", *own[network], servers, timing)
        ]
        lines += dhcp_lines(lan, timing)
        text = "\n".join([*GENERAL, *dict.fromkeys([*dns_lines(lan, upstream), *lines]), ""])
        try:
            self._run(text if lines or lan.has_resolver else "", lan)
        except OSError as error:
            reason = " ".join(str(getattr(error, "reason", error)).split())
            raise InvalidInputError(
                "dhcp" if lan.networks else "name_servers", f"dnsmasq failed: {reason}"
            ) from error
        if missing := ", ".join(str(network) for network in served if network not in own):
            raise InvalidInputError(
                "name_servers", f"cannot serve {missing}: this device has no address there"
            )

    @property
    def router_lifetimes_s(self) -> dict[str, int]:
        """What dnsmasq advertises, by interface."""
        return router_lifetimes_in(self._accepted)

    def _run(self, text: str, lan: LanSpec) -> None:
        if text != self._wanted:
            self._accepted, self.rejected = accepted_settings(text)
            self._wanted = text
        before, was_running = self._daemon.settings, self._daemon.is_running
        if text and (self._accepted != before or not was_running):
            self._daemon.reconcile("")
            if lan.leases and not was_running:
                self.leases.inherit(lan.leases)
            self.leases.evict(lan, reservations_in(before))
        self._daemon.reconcile(self._accepted)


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

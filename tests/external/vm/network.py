"""The network around the virtual machines, with the addresses of ``docs/wan/guide.md``. It has no route out.

    host 10.11.1.10 -- lan0 [gateway] wan1 -- isp1 --+              +-- wan1 hq lan0 -- hqhost 10.20.0.10
                                      wan2 -- isp2 --+-- internet --+-- wan1 [server] 192.0.2.20

Provider N is 192.168.N.1, leases 192.168.N.100 to the gateway, and translates it to 203.0.113.N02. The headquarters
is 203.0.113.2. ``internet`` owns 192.0.2.1, which is the name server, and 198.51.100.10. The machines' cables are
bridges in ``cables``, where QEMU runs.
"""

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from tests.bed.network import MPTCP_ON
from tests.external.vm.images import Image, mac_address
from tests.external.vm.machine import Machine
from tests.external.vm.namespaces import Namespace

NAME_SERVER: Final = "192.0.2.1"
SERVER: Final = "192.0.2.20"
WEB: Final = "198.51.100.10"
HEADQUARTERS: Final = "203.0.113.2"
HOST: Final = "10.11.1.10"
HQ_HOST: Final = "10.20.0.10"
PORTAL_NAME: Final = "portal.example.net"
# Of each provider. An unlimited download would take all of the emulated CPU.
DOWNLOAD_RATE: Final = "2mbit"
# Machine -> card -> bridge.
CABLES: Final = {"gateway": {"lan0": "lan", "wan1": "isp1", "wan2": "isp2"}, "server": {"wan1": "servers"}}
# Networks that exist now, for the report of a failed test.
RUNNING: "list[Network]" = []


class Network:
    """Its namespaces are attributes. ``folder`` holds logs and disks, and ``resources`` ends with the network."""

    def __init__(self, folder: Path, resources: contextlib.ExitStack, portal_address: str) -> None:
        self.portal_address = portal_address
        self.folder = folder
        self.resources = resources
        self.machines: list[Machine] = []
        self.cables, self.internet, self.isp1, self.isp2, self.host, self.hq, self.hqhost = (
            self.add_namespace(name)
            for name in ("cables", "internet", "isp1", "isp2", "host", "hq", "hqhost")
        )
        self.cables.run("sysctl -qw net.ipv6.conf.default.disable_ipv6=1")
        for bridge in ("lan", "isp1", "isp2", "servers"):
            self.cables.run(f"ip link add {bridge} up type bridge")
        self._make_internet()
        self._make_provider(self.isp1, 1)
        self._make_provider(self.isp2, 2)
        self.plug(self.host, "eth0", f"{HOST}/24", "lan")
        self.host.run("ip route add default via 10.11.1.1")
        wire(self.hq, "wan1", f"{HEADQUARTERS}/30", self.internet, "hq", "203.0.113.1/30")
        wire(self.hqhost, "eth0", f"{HQ_HOST}/24", self.hq, "lan0", "10.20.0.1/24")

    def add_namespace(self, name: str) -> Namespace:
        space = self.resources.enter_context(contextlib.closing(Namespace(name, self.folder, NAME_SERVER)))
        space.run(MPTCP_ON)
        return space

    def plug(self, space: Namespace, interface: str, address: str, bridge: str) -> None:
        """Connect a namespace to one of the machines' bridges. Its port there is called ``NAME-INTERFACE``."""
        port = f"{space.name}-{interface}"[:15]
        space.run(f"ip link add {interface} up type veth peer name {port} netns {self.cables.pid}")
        self.cables.run(f"ip link set {port} master {bridge} up")
        if address:
            space.run(f"ip address add {address} dev {interface}")

    @contextlib.contextmanager
    def neighbour(self, name: str, cables: dict[str, tuple[str, str]]) -> Iterator[Namespace]:
        """Add a namespace during a block. ``cables`` maps each of its interfaces to an address and a bridge."""
        with contextlib.closing(Namespace(name, self.folder, NAME_SERVER)) as space:
            for interface, (address, bridge) in cables.items():
                self.plug(space, interface, address, bridge)
            yield space

    def boot(self, name: str, image: Image) -> Machine:
        """Start ``gateway`` or ``server`` as a new installation; it ends with the network."""
        machine = self.add_machine(name, image)
        machine.start_new()
        return machine

    def add_machine(self, name: str, image: Image) -> Machine:
        """Connect ``gateway`` or ``server``, which is still off."""
        taps = {card: f"tap-{bridge}" for card, bridge in CABLES[name].items()}
        for card, bridge in CABLES[name].items():
            self.cables.run(
                f"ip tuntap add {taps[card]} mode tap; ip link set {taps[card]} master {bridge} up"
            )
        machine = Machine(image, self.folder / name, self.cables, taps)
        self.resources.callback(machine.cut_power)
        self.machines.append(machine)
        return machine

    def log_ends(self, lines: int = 40) -> str:
        """Return the last lines of the machines' journals and consoles, and of all programs in namespaces."""
        for machine in self.machines:
            (machine.folder / "journal.log").write_text(machine.journal())
        ends = {
            log: log.read_text(errors="replace").splitlines()[-lines:] for log in self.folder.glob("**/*.log")
        }
        return "\n".join(
            f"--- {log.relative_to(self.folder)}\n" + "\n".join(end)
            for log, end in sorted(ends.items())
            if end
        )

    def _make_internet(self) -> None:
        self.plug(self.internet, "servers", f"{NAME_SERVER}/24", "servers")
        self.internet.run(f"ip address add {WEB}/32 dev lo; sysctl -qw net.ipv4.ip_forward=1")
        self._serve_leases(self.internet, SERVER, "wan1")

    def _make_provider(self, provider: Namespace, number: int) -> None:
        self.plug(provider, "inner", f"192.168.{number}.1/24", provider.name)
        outer = f"203.0.113.{number}0"
        wire(provider, "outer", f"{outer}2/30", self.internet, provider.name, f"{outer}1/30")
        provider.run(f"""
            tc qdisc add dev inner root tbf rate {DOWNLOAD_RATE} burst 16k latency 200ms
            sysctl -qw net.ipv4.ip_forward=1
            nft 'add table ip nat; add chain ip nat out {{ type nat hook postrouting priority 100; }}'
            nft add rule ip nat out oifname outer masquerade
        """)
        self._serve_leases(provider, f"192.168.{number}.100", f"wan{number}")

    def _serve_leases(self, space: Namespace, address: str, card: str) -> None:
        """Run DHCP with one fixed lease, and DNS that knows only our names."""
        space.start(
            "dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --leasefile-ro --dhcp-authoritative "
            f"--dhcp-range={address},static,12h --dhcp-host={mac_address(card)},{address} --local=/#/ "
            f"--host-record={PORTAL_NAME},{self.portal_address}",
            "dnsmasq",
        )


def wire(
    near: Namespace,
    interface: str,
    address: str,
    router: Namespace,
    router_interface: str,
    router_address: str,
) -> None:
    """Connect a namespace to its default router."""
    near.run(f"ip link add {interface} up type veth peer name {router_interface} netns {router.pid}")
    router.run(f"ip address add {router_address} dev {router_interface}; ip link set {router_interface} up")
    near.run(
        f"ip address add {address} dev {interface}; ip route add default via {router_address.partition('/')[0]}"
    )


@contextlib.contextmanager
def new_network(portal_address: str = NAME_SERVER) -> Iterator[Network]:
    """Make a network of its own; nothing is left of it afterwards. The portal is in ``internet``, or ``SERVER``."""
    with tempfile.TemporaryDirectory(prefix="nfvvm-") as folder, contextlib.ExitStack() as resources:
        network = Network(Path(folder), resources, portal_address)
        RUNNING.append(network)
        resources.callback(RUNNING.remove, network)
        try:
            yield network
        except Exception as error:  # the network is gone before the test's report is made
            error.add_note(network.log_ends())
            raise

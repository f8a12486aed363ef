"""The branch ``lyon`` of ``docs/wan/guide.md``. Its gateway is a virtual machine; all else runs natively."""

import contextlib
import socket
import sys
from collections.abc import Iterator
from typing import Final

from apps.wan.pairs.engine.pair_verdict import WORKING
from tests.bed.internet import UNBONDED
from tests.bed.traffic import TRAFFIC
from tests.external.vm.images import Image
from tests.external.vm.machine import Machine
from tests.external.vm.namespaces import Namespace
from tests.external.vm.network import HOST, HQ_HOST, PORTAL_NAME, WEB, Network, new_network
from tests.external.vm.portal import Administrator, native_portal
from tests.external.vm.waiting import wait_for, wait_for_value

GATEWAY: Final = "lyon-gw"
LINKS: Final = ("lyon-wan1", "lyon-wan2")
# The addresses as which the Internet sees the branch, through each provider.
PUBLIC: Final = ("203.0.113.102", "203.0.113.202")
# On the host, the headquarters' host and the Internet, both answer a request with the client's address.
OPEN_PORT, OTHER_PORT = 8080, 8023
SITE: Final = {
    "name": "lyon",
    "headquarters": "hq-gw",
    "networks": ["10.11.1.0/24", "10.11.2.0/24"],
    "remote_networks": ["10.20.0.0/24"],
    "links": [
        {"interface": "wan1", "over": "wan1", "capacity_bps": 50_000_000},
        {"interface": "wan1", "over": "wan2", "capacity_bps": 20_000_000},
    ],
}
# An emulated CPU pauses for long, which must not count as a failed link, and each probe costs it much.
PATIENT_PROBING: Final = {"probe_interval_ms": 1000, "probe_multiplier": 10, "hold_max_s": 1}
# Enrolment would install these one by one, which takes an emulated CPU five minutes. ``test_enrolment.py`` lets it.
PREINSTALLED: Final = (
    "wireguard-tools",
    "wireguard-go",
    "bird2",
    "charon-systemd",
    "libstrongswan-standard-plugins",
    "ddclient",
    "bind9-dnsutils",
    "keepalived",
    "conntrackd",
    "dnsmasq-base",
    "dhcpcd-base",
    "unbound",
    "python3-venv",
)
AGENT_PYTHON: Final = "/opt/nfvportal-agent/venv/bin/python"
# The agent needs eight emulated minutes for this. ``test_standby.py`` lets it.
INSTALL_NUMBA: Final = """
mkdir -m 700 /opt/nfvportal-agent
python3 -m venv --system-site-packages /opt/nfvportal-agent/venv
/opt/nfvportal-agent/venv/bin/pip install -q numba hyperscan
"""


class Branch:
    """``gateway`` trusts the portal's certificate, and ``command`` is its enrolment command."""

    def __init__(self, network: Network, admin: Administrator, image: Image) -> None:
        self.network = network
        self.admin = admin
        admin.enrol_natively(
            network.hq, admin.add_site(name="hq", title="Headquarters"), network.folder / "hq-gw"
        )
        (added,) = admin.post("/api/v1/wan/branches/", [SITE])
        self.command: str = added["command"]
        self.change(internet_targets=[WEB], **PATIENT_PROBING, **UNBONDED)
        for space in (network.host, network.hqhost, network.internet):
            space.start(f"{sys.executable} {TRAFFIC} mirror", "mirror")
        self.gateway: Machine = network.boot("gateway", image)
        self.gateway.write("/usr/local/share/ca-certificates/portal.crt", admin.authority.read_bytes())
        # The effect of update-ca-certificates, which takes an emulated minute.
        self.gateway.run(
            "cat /usr/local/share/ca-certificates/portal.crt >>/etc/ssl/certs/ca-certificates.crt"
        )
        wait_for(lambda: self.gateway.attempt(f"getent hosts {PORTAL_NAME}").stdout, "DNS works")

    def enrol(self) -> None:
        """Paste the enrolment command, and wait until the branch works."""
        said = self.gateway.run(self.command)
        assert f"{GATEWAY} is enrolled" in said, said
        self.wait_working()

    def install_numba(self) -> None:
        """Enrol the gateway again with a chain role, which installs numba into the agent's environment."""
        if self.gateway.attempt("ls /opt/nfvportal-agent/venv/lib/*/site-packages/numba").returncode == 0:
            return
        with self.roles_restored():
            self.admin.change("inventory/devices", {"name": GATEWAY}, roles=["wan.gateway", "chains.server"])
            self.gateway.skip_byte_compiling()
            self.gateway.run(self.admin.enrolment_command(GATEWAY))
        self.wait_working()

    def wait_working(self) -> None:
        """Wait until all is applied, both tunnels work, and the host reaches the headquarters and the Internet."""
        self.admin.wait_applied(GATEWAY)
        wait_for_value(self._working_links, set(LINKS), "the links work")
        wait_for_value(lambda: seen_as(self.network.host, HQ_HOST), HOST, "the host reaches the headquarters")
        wait_for(lambda: seen_as(self.network.host, WEB) in PUBLIC, "the host reaches the Internet")

    def _working_links(self) -> set[str]:
        return {link for link, state in self.admin.states().items() if state in WORKING}

    def change(self, **fields: object) -> None:
        """Change fields of the site pair."""
        self.admin.change("wan/site-pairs", {"name": "lyon"}, **fields)

    @contextlib.contextmanager
    def changed(self, **fields: object) -> Iterator[None]:
        """Change fields of the site pair during a block, which starts once both gateways have applied them."""
        before = self.admin.row("wan/site-pairs", "lyon")
        self.change(**fields)
        try:
            self.admin.wait_applied("hq-gw")
            self.admin.wait_applied(GATEWAY)
            yield
        finally:
            self.change(**{name: before[name] for name in fields})

    @contextlib.contextmanager
    def roles_restored(self) -> Iterator[None]:
        """After the block, take the roles from the gateway that it got meanwhile."""
        roles = self.admin.row("inventory/devices", GATEWAY)["roles"]
        try:
            yield
        finally:
            self.admin.change("inventory/devices", {"name": GATEWAY}, roles=roles)


def seen_as(client: Namespace, server: str, port: int = OPEN_PORT, source: str = "") -> str:
    """Return the address from which a server sees a new TCP connection come; empty if there is no answer."""
    with contextlib.suppress(OSError):
        with client.entered():
            link = socket.create_connection((server, port), timeout=3, source_address=(source, 0))
        with link:
            link.sendall(b"?")
            return link.recv(100).decode()
    return ""


@contextlib.contextmanager
def nft_table(space: Namespace | Machine, chain: str) -> Iterator[None]:
    """Give a namespace or machine one more chain of nftables during a block."""
    space.run(f"nft 'table ip scenario {{ chain only {{ {chain}; }}; }}'")
    try:
        yield
    finally:
        space.run("nft delete table ip scenario")


def black_hole(provider: Namespace) -> contextlib.AbstractContextManager[None]:
    """Make a provider drop all traffic, while its line keeps its carrier."""
    return nft_table(provider, "type filter hook forward priority 0; policy drop")


@contextlib.contextmanager
def new_branch(
    image: Image,
    *,
    packages: tuple[str, ...] = PREINSTALLED,
    has_key_usage: bool = False,
    has_numba: bool = False,
) -> Iterator[Branch]:
    """Make a network, a portal, a headquarters, and a branch whose gateway is not enrolled yet."""
    image = image.with_packages(packages, INSTALL_NUMBA if has_numba else "")
    with new_network() as network, native_portal(network, has_key_usage=has_key_usage) as admin:
        yield Branch(network, admin, image)

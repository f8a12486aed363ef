"""Internet providers with IPv6: ISC's DHCPv6 server delegates prefixes, and dnsmasq advertises the router.

As real ones do, each routes its prefix to the customer's link-local address, and drops all other sources.
"""

import json
import shutil
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.bed.network import inside, ip, nft, on
from tests.support.waiting import wait_until

DHCPD = shutil.which("dhcpd") or shutil.which("dhcpd", path=Path(sys.executable).parent)
needs_dhcpv6 = pytest.mark.skipif(not (DHCPD and shutil.which("dhcpcd")), reason="needs dhcpd and dhcpcd")
TIMES = "default-lease-time 600; preferred-lifetime 500; option dhcp-renewal-time 1; option dhcp-rebinding-time 2;"
# Otherwise a client does not get its own prefix again if it asks for another size.
ANY_SIZE = "prefix-length-mode ignore;"


def link_local(machine, port):
    def usable():
        rows = json.loads(ip(machine, f"-json -6 address show dev {port} scope link -tentative"))
        return next((each["local"] for row in rows for each in row["addr_info"] if each), "")

    wait_until(usable, f"{port} of {machine} has a link-local address")
    return usable()


def dhcpd_command(machine, folder, prefixes):
    """Return a server without leases that delegates a prefix on each port. It needs an address on each."""
    subnets = []
    for at, (port, prefix) in enumerate(prefixes.items(), 1):
        start, _, length = prefix.partition("/")
        # Deprecated, so that the machine never selects it as a source.
        ip(machine, f"address replace fd99:{at}::1/64 dev {port} nodad preferred_lft 0")
        subnets.append(f"subnet6 fd99:{at}::/64 {{ prefix6 {start} {start} /{length}; }}")
    settings, leases = folder / "dhcpd.conf", folder / "dhcpd.leases"
    settings.write_text("\n".join([TIMES, ANY_SIZE, *subnets]))
    leases.write_text("")
    return DHCPD, "-6", "-f", "-q", "--no-pid", "-cf", str(settings), "-lf", str(leases), *prefixes


def accept_only(machine, prefixes):
    """Drop and count the packets that come by a port with a global source outside its prefix."""
    rules = " ".join(
        f"iifname {port} ip6 saddr 2000::/3 ip6 saddr != {prefix} counter drop;"
        for port, prefix in prefixes.items()
    )
    nft(machine, "add table ip6 sources; delete table ip6 sources")
    nft(
        machine,
        f"table ip6 sources {{ chain sources {{ type filter hook prerouting priority -300; {rules} }}; }}",
    )


class Providers:
    """Those of one machine. ``lines``: its port -> the customer's machine and port."""

    def __init__(self, machine, lines, folder, server):
        self._machine, self._lines, self._folder, self._server = machine, lines, folder, server
        self._prefixes = {}

    def delegate(self, **prefixes):
        """Delegate these prefixes, by port, from now on. The server loses all its leases."""
        machine = self._machine
        self._server.close()
        for port, prefix in self._prefixes.items():
            ip(machine, f"-6 route flush {prefix} dev {port}")
        self._prefixes = prefixes
        for port, prefix in prefixes.items():
            link_local(machine, port)
            ip(machine, f"route replace {prefix} via {link_local(*self._lines[port])} dev {port}")
        accept_only(machine, prefixes)
        self._server.enter_context(_running(machine, *dhcpd_command(machine, self._folder, prefixes)))
        options = "--port=0", "--conf-file=/dev/null", "--pid-file=", "--leasefile-ro", "--keep-in-foreground"
        ranges = [f"--dhcp-range=fd99:{at}::,ra-only,64" for at, _ in enumerate(prefixes, 1)]
        self._server.enter_context(_running(machine, "dnsmasq", *options, "--ra-param=*,4,1800", *ranges))

    def foreign_count(self):
        """Return how many packets with another source than the delegated prefix have come since ``delegate``."""
        words = nft(self._machine, "list table ip6 sources").split()
        return sum(int(words[at + 1]) for at, each in enumerate(words) if each == "packets")


@contextmanager
def _running(machine, *command):
    with subprocess.Popen(inside(machine, *command), stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()


@contextmanager
def delegating(machine, **lines):
    """Yield providers that have delegated nothing yet."""
    on(machine, "sysctl -qw net.ipv6.conf.all.forwarding=1")
    with TemporaryDirectory(prefix="nfvdhcpd-") as folder, ExitStack() as server:
        yield Providers(machine, lines, Path(folder), server)

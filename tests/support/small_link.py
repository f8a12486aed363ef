"""Run inside a node: ``MTU COMMAND ...`` runs a command behind a link of its own; the node is the router before it.

The host there asks for segments as long as elsewhere, so who sends to it learns of the link by ICMP alone.
"""

import subprocess
import sys

from nfvportal.datapath.linux.syscalls import inside_network, new_network, write_sysctls

ROUTER, HOST = "10.99.0.1", "10.99.0.2"


def ip(words: str) -> None:
    """Run the command ``ip``."""
    subprocess.run(["ip", *words.split()], check=True)


def run_behind(mtu: str, command: list[str]) -> int:
    """Run a command at ``HOST``; return its exit code. The link goes with us."""
    network = new_network()
    with inside_network(network):
        # Whoever is there names the place to ``ip``.
        resident = subprocess.Popen(["cat"], stdin=subprocess.PIPE)
    ip(f"link add near mtu {mtu} type veth peer name far mtu {mtu} netns {resident.pid}")
    resident.communicate()
    ip(f"address add {ROUTER}/24 dev near")
    ip("link set near up")
    write_sysctls({"net/ipv4/ip_forward": "1"})
    try:
        with inside_network(network):
            ip(f"address add {HOST}/24 dev far")
            ip("link set far up")
            ip(f"route add default via {ROUTER} advmss 1460")
            return subprocess.run(command, check=False).returncode
    finally:
        write_sysctls({"net/ipv4/ip_forward": "0"})


if __name__ == "__main__":
    sys.exit(run_behind(sys.argv[1], sys.argv[2:]))

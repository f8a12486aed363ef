"""Adds a partner to the topology of ``offices.py``, as the IPsec peer ``acme`` of ``paris``.

net -- partner -- partner-host
"""

from contextlib import contextmanager

from tests.bed.ipsec import KEY, firewall
from tests.bed.network import Host, add_machines, attach, ip, on

ADDRESS, NETWORK, SERVER = "203.0.113.66", "172.30.0.0/24", "172.30.0.10"
OFFICE, BRANCH = "10.11.1.0/24", "10.13.1.0/24"
HOST, PARTNER = Host("paris-host"), Host("partner-host")


@contextmanager
def partner_firewall():
    add_machines("partner", "partner-host")
    attach("partner", "wan", f"{ADDRESS}/30", "net", "partner", "203.0.113.65")
    attach("partner-host", "eth0", f"{SERVER}/24", "partner", "lan", "172.30.0.1")
    on("partner", "sysctl -qw net.ipv4.ip_forward=1")
    ip("net", f"route add {NETWORK} via {ADDRESS}")  # so that a leak would arrive
    with firewall("partner") as started:
        yield started


def peer_add(operator):
    """Return the page of the new peer."""
    form = {"name": "acme", "address": ADDRESS, "key": KEY, "prefixes": NETWORK, "local_prefixes": OFFICE}
    return operator.submit("/config/objects/wan.ipsec_peers/add/?gateway=paris-gw", **form)


def wait_tunnel(operator, **expected):
    def tunnel():
        (found,) = operator.row("wan/ipsec-peers", "acme")["tunnels"]
        return expected.items() <= found.items() and found

    return operator.wait(tunnel, f"the tunnel has {expected}")


def allow(operator, *rules):
    operator.call("wan/zone-policies", name="paris", rules=list(rules))
    stored = [row for row in operator.rows("wan/lan-settings") if row["gateway"] == "paris-gw"]
    if stored:
        operator.change("wan/lan-settings", {"gateway": "paris-gw"}, zone_policy="paris")
    else:
        operator.call("wan/lan-settings", gateway="paris-gw", zone_policy="paris")

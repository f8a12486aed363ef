"""Routes of one switch as configuration of FRR (https://docs.frrouting.org), for its daemons zebra, staticd and pbrd.

Packets that begin at the switch take static routes: the lowest distance whose interface is up. Packets from a link
take a policy of its interface: its rules are tried in turn, and one without a usable route lets the next one try.
"""

from collections.abc import Mapping
from ipaddress import IPv4Address
from typing import Final

from apps.cluster.engine.routes.values import FROM_MEMBER, RoutedPort, SwitchTable
from nfvportal.common.errors import InvalidInputError

RULES_MAX: Final = 700  # in one policy of FRR


def frr_configuration(
    table: SwitchTable, ports: Mapping[str, RoutedPort], addresses: Mapping[str, str]
) -> str:
    """Return the configuration; it can be read in beside whatever else FRR does there.

    Args:
        table: of this switch, from ``Routes.tables``.
        ports: link -> its port, for all links of the switch.
        addresses: member -> its IPv4 address, for all members in the table.

    Raises:
        InvalidInputError: an in-port needs more rules than FRR allows.

    >>> port = RoutedPort("eth1", "10.0.1.2")
    >>> print(frr_configuration({"": {"m2": ("ab",)}}, {"ab": port}, {"m2": "10.9.0.2"}))
    ip route 10.9.0.2/32 10.0.1.2 eth1 1
    <BLANKLINE>
    """
    lines = []
    for in_port, routes in table.items():
        hops = [
            (f"{IPv4Address(addresses[member])}/32", distance, ports[out_port])
            for member, out_ports in routes.items()
            for distance, out_port in enumerate(out_ports, 1)
        ]
        if in_port == FROM_MEMBER:
            lines += [
                f"ip route {to} {port.next_hop} {port.interface} {distance}" for to, distance, port in hops
            ]
            continue
        if len(hops) > RULES_MAX:
            raise InvalidInputError("links", f"must need at most {RULES_MAX} rules per in-port for FRR")
        interface = ports[in_port].interface
        for sequence, (to, _, port) in enumerate(hops, 1):
            lines += [
                f"pbr-map from-{interface} seq {sequence}",
                f" match dst-ip {to}",
                f" set nexthop {port.next_hop}",  # with its interface, pbrd refuses it while it starts
                "exit",
            ]
        if hops:
            lines += [f"interface {interface}", f" pbr-policy from-{interface}", "exit"]
    return "\n".join([*lines, ""])

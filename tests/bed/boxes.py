"""Topology: single machines with two NICs that run chains, without a WAN.

NAME-client (10.1.0.10) -- lan0 NAME wan0 -- NAME-web (10.1.0.20)
"""

from tests.bed.agents import with_numba
from tests.bed.client import ATTACHMENT_DEFAULTS
from tests.bed.network import add_machines, connect_management, ip, wire

BOX_WEB = "10.1.0.20"


def cable_box(name: str) -> str:
    """Add the three machines; return the box's management address."""
    add_machines(name, f"{name}-client", f"{name}-web")
    for port, host, address in (("lan0", f"{name}-client", "10.1.0.10"), ("wan0", f"{name}-web", BOX_WEB)):
        wire(name, port, host, "eth0")
        ip(host, f"address add {address}/24 dev eth0")
    return connect_management(name)


def box_form(name: str) -> dict[str, str]:
    """Return the form of a transparent attachment point, at a site of the same name."""
    return ATTACHMENT_DEFAULTS | {
        "site": name,
        "name": name,
        "lan_interface": "lan0",
        "wan_interface": "wan0",
    }


def enrol_box(bed, name: str, *environment: str, **fields: str) -> None:
    """Add a machine's attachment point, and enrol the machine."""
    command = bed.operator.add_device("/chains/classifiers/add/", **box_form(name) | fields)
    bed.enrol(name, command, *(environment or with_numba()))

"""Routed mode: what the kernel needs so that replies to a NAT's public address reach the chain.

A host route leads them to the LAN interface, where the return path begins, and proxy ARP attracts them on the uplink.
Both carry our protocol number, so entries of others are never touched.
"""

from collections.abc import Iterator
from ipaddress import ip_address, ip_network
from typing import Final

from apps.chains.agent.classifier.attachment.programs import ip_rows, run
from apps.chains.agent.classifier.attachment.spec import Attachment
from nfvportal.datapath.linux.neighbours import announce_address
from nfvportal.datapath.linux.numbers import PUBLIC_ADDRESS_PROTOCOL

PROTOCOL: Final = str(PUBLIC_ADDRESS_PROTOCOL)


def public_addresses_ensure(attachment: Attachment | None, *, is_active: bool = True) -> None:
    """Hold exactly the routes and proxy ARP entries of an attachment point; an idle machine has only the routes.

    Raises:
        InvalidInputError: a command failed, e.g. because another route to the address exists.
    """
    routes = {(address, attachment.lan) for address in attachment.public_addresses} if attachment else set()
    proxies = set(_proxies(attachment)) if attachment and routes and is_active else set()
    for kind, selector, wanted in (("route", (), routes), ("neighbour", ("proxy",), proxies)):
        rows = ip_rows("-4", kind, "show", *(selector or ("table", "main")))
        held = {(row["dst"], row["dev"]) for row in rows if str(row.get("protocol")) == PROTOCOL}
        others = {(row["dst"], row.get("dev")) for row in rows} - held
        for address, name in held - wanted:
            run("ip", kind, "delete", *selector, address, "dev", name, "protocol", PROTOCOL)
        for address, name in wanted - held - others:
            run("ip", kind, "add", *selector, address, "dev", name, "protocol", PROTOCOL)
            if selector:
                announce_address(name, address)


def _proxies(attachment: Attachment) -> Iterator[tuple[str, str]]:
    """Yield address and interface: the WAN interface, and any other uplink whose subnet contains the address."""
    for row in ip_rows("address", "show"):
        name = row["ifname"]
        subnets = [
            ip_network(f"{info['local']}/{info['prefixlen']}", strict=False) for info in row["addr_info"]
        ]
        for address in attachment.public_addresses:
            is_on_link = any(ip_address(address) in subnet for subnet in subnets)
            if name == attachment.wan or (is_on_link and name not in attachment.lans):
                yield address, name

"""Whether this machine can carry an attachment point. Nothing here changes it."""

import re
from pathlib import Path
from typing import Final

from apps.chains.agent.classifier.attachment.programs import ip_rows
from apps.chains.agent.classifier.attachment.spec import Attachment
from apps.chains.agent.shared.interfaces import unfitness
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import require_program
from nfvportal.datapath.linux.netlink import Netlink

_CAPABILITIES: Final = {"CAP_NET_ADMIN": 12, "CAP_NET_RAW": 13}


def machine_check(netlink: Netlink, attachment: Attachment) -> None:
    """Check privileges, programs, interfaces and addresses.

    Raises:
        InvalidInputError: the first that is missing or unfit, by name.
    """
    _privileges_check()
    require_program("ip")
    if attachment.is_routed:
        require_program("tc")
    if attachment.has_rules:
        require_program("nft")
    interfaces_check(netlink, attachment)
    if attachment.is_routed and attachment.wan and netlink.link(attachment.wan) is None:
        raise InvalidInputError("egress", f"{attachment.wan} does not exist")
    if attachment.public_addresses or attachment.virtual_addresses or attachment.propagates_link_state:
        _addresses_check(attachment)


def interfaces_check(netlink: Netlink, attachment: Attachment) -> None:
    """Check the interfaces that frames are taken from. A router's uplinks may come and go, and be of any type.

    Raises:
        InvalidInputError: one is missing or unfit.
    """
    for field, name in zip(("ingress", "egress"), attachment.interfaces, strict=False):
        if problem := unfitness(name, netlink.link(name)):
            raise InvalidInputError(field, problem)


def _privileges_check() -> None:
    found = re.search(r"^CapEff:\s*(\w+)", Path("/proc/self/status").read_text(), re.MULTILINE)
    held = int(found[1], 16) if found else -1
    if missing := [name for name, bit in _CAPABILITIES.items() if not held >> bit & 1]:
        raise InvalidInputError("", f"the agent lacks {' and '.join(missing)}: run it as root")


def _addresses_check(attachment: Attachment) -> None:
    for row in ip_rows("address", "show"):
        name = row.get("ifname", "")
        for address in (info["local"] for info in row.get("addr_info", ())):
            if address in attachment.public_addresses:
                raise InvalidInputError(
                    "",
                    f"the NAT's public address {address} is this machine's own, on {name}: choose an unused "
                    "address, or remove the NAT from the chain and let the machine masquerade",
                )
            if address in attachment.virtual_addresses:
                limit = f"the load balancer's address {address} is this machine's own, on {name}"
                raise InvalidInputError("", f"{limit}: choose an unused address")
            if attachment.propagates_link_state and name in attachment.wire and ":" not in address:
                raise InvalidInputError(
                    "propagates_link_state",
                    f"{name} has the address {address}, and taking it down would delete its routes",
                )

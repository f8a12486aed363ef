"""Names that become part of a device's configuration text, such as that of nftables, dnsmasq, BIRD or a script.

These formats have no escapes in common, so a name is checked rather than quoted. Addresses reach them only in their
canonical form and without a zone: see ``nfvportal.common.inputs.records``.
"""

import re
from typing import Final

from nfvportal.common.errors import InvalidInputError

INTERFACE_MAX_BYTES: Final = 15
_NAME: Final = re.compile(r"[\w.@+-]+")


def name_of(field: str, value: object, most: int) -> str:
    """Return a name of at most ``most`` bytes that no configuration format reads as anything else."""
    if not _is_name(value, most):
        raise InvalidInputError(field, f"must be a name of 1 to {most} letters, digits and _ . - + @")
    return str(value)


def interface_of(field: str, value: object) -> str:
    """Return the name of a Linux interface, which is also never read as an option or a path."""
    if not _is_name(value, INTERFACE_MAX_BYTES) or str(value)[0] in ".-":
        raise InvalidInputError(
            field,
            f"must be the name of an interface, such as eth1: at most {INTERFACE_MAX_BYTES} bytes "
            "of letters, digits and _ . - + @",
        )
    return str(value)


def _is_name(value: object, most: int) -> bool:
    return isinstance(value, str) and _NAME.fullmatch(value) is not None and len(value.encode()) <= most

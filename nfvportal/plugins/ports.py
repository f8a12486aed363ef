"""What the function ``port_uses`` of a manifest returns."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class PortUse:
    """One use of a device's interface.

    Args:
        purpose: continues a sentence about the port, such as "is the uplink of lyon-dsl".
        is_exclusive: whether no other app may use it, because all its frames are taken.
    """

    port: str
    purpose: str = ""
    is_exclusive: bool = False

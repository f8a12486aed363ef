"""Addresses that belong to a chain and to no host: the public address of a NAT, the virtual one of a load balancer.

The classifier's spec lists them under ``addresses``, so that it can respond to ARP and correct MAC addresses.
"""

from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_address
from typing import Any, Final, NamedTuple

from apps.chains.engine.nfs.load_balancer import BACKENDS_MAX, LoadBalancer
from apps.chains.engine.nfs.nat import Nat
from apps.chains.engine.plane.return_path import direction_of
from apps.chains.engine.plane.shim import PATH_MAX
from nfvportal.common.checks import list_of, object_of, whole_of
from nfvportal.common.errors import InvalidInputError

ADDRESSES_MAX: Final = 4096


class ChainAddress(NamedTuple):
    """An address of 4 or 16 bytes.

    Args:
        path: takes the packets that are sent to it; for a NAT, the return path.
        backends: what a load balancer translates it to.
    """

    path: int
    address: bytes
    backends: tuple[bytes, ...] = ()

    def to_json(self) -> dict[str, Any]:
        """Return it as the classifier gets it."""
        backends = {"backends": [str(ip_address(one)) for one in self.backends]} if self.backends else {}
        return {"path": self.path, "address": str(ip_address(self.address)), **backends}


def addresses_of(path: int, nfs: Sequence[Mapping[str, Any]]) -> Iterator[ChainAddress]:
    """Yield the addresses that one direction of a chain translates as destinations.

    Args:
        path: the direction's number on the wire.
        nfs: ``type`` (the implementation) and ``params`` of the chain's network functions.
    """
    _, is_return = direction_of(path)
    for nf in nfs:
        if nf["type"] == "nat" and is_return:
            yield ChainAddress(path, Nat(nf["params"]).public)
        elif nf["type"] == "load_balancer" and not is_return:
            balancer = LoadBalancer(nf["params"])
            yield ChainAddress(path, balancer.vip, tuple(balancer.backends))


def addresses_from_json(field: str, value: object) -> tuple[ChainAddress, ...]:
    """Return the field ``addresses`` of a spec; ``None`` stands for none.

    Raises:
        InvalidInputError: a field breaks its limit.
    """
    found = []
    for index, item in enumerate(list_of(field, [] if value is None else value, 0, ADDRESSES_MAX)):
        at = f"{field}[{index}]"
        row = object_of(at, item)
        address = _address(f"{at}.address", row.get("address"))
        listed = list_of(f"{at}.backends", row.get("backends", []), 0, BACKENDS_MAX)
        backends = tuple(_address(f"{at}.backends", backend) for backend in listed)
        if any(len(backend) != len(address) for backend in backends):
            raise InvalidInputError(f"{at}.backends", "must have the IP version of the address")
        found.append(ChainAddress(whole_of(f"{at}.path", row.get("path"), 1, PATH_MAX), address, backends))
    return tuple(found)


def _address(at: str, value: object) -> bytes:
    try:
        return ip_address(str(value)).packed
    except ValueError:
        raise InvalidInputError(at, "must be an IPv4 or IPv6 address") from None

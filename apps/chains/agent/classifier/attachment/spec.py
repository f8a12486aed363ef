"""The fields of the classifier's spec that describe its attachment point."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Any, Final

from apps.chains.formats.device_spec import AttachmentSpec
from nfvportal.agent.ports import RoutedPort
from nfvportal.common.checks import list_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.common.inputs.records import read_record

FIELDS: Final = frozenset({"mode", "on_failure", "propagates_link_state"})
OWN_PREFIX: Final = "nfvc-"


@dataclass(frozen=True, slots=True)
class Attachment:
    """Where and how the classifier is inserted.

    Args:
        wan: may be empty in routed mode.
        public_addresses: IPv4 addresses that NATs translate to; routed mode only.
        virtual_addresses: those of load balancers; routed mode only.
        others: further LAN interfaces; routed mode only.
        resolver_lans: the LAN interfaces whose DNS with the machine itself is diverted too.
        has_standby: whether this is one of two machines, of which only the active one gets traffic.
    """

    lan: str
    wan: str
    is_routed: bool = False
    fails_open: bool = False
    propagates_link_state: bool = False
    public_addresses: tuple[str, ...] = ()
    virtual_addresses: tuple[str, ...] = ()
    others: tuple[str, ...] = ()
    has_standby: bool = False
    resolver_lans: tuple[str, ...] = ()

    @property
    def lans(self) -> tuple[str, ...]:
        """All LAN interfaces."""
        return (self.lan, *self.others)

    @property
    def wire(self) -> tuple[str, ...]:
        """The machine's interfaces that the forwarder itself uses."""
        return () if self.is_routed else (self.lan, self.wan)

    @property
    def interfaces(self) -> tuple[str, ...]:
        """The machine's interfaces that frames are taken from, apart from ``others``, which may be missing."""
        return self.wire or (self.lan,)

    @property
    def has_rules(self) -> bool:
        """Whether it needs nftables."""
        return self.is_routed or self.fails_open

    @property
    def is_guarded(self) -> bool:
        """Whether the machine would forward unfiltered without the rules, and must not."""
        return self.is_routed and not self.fails_open

    @property
    def promiscuous(self) -> tuple[str, ...]:
        """The interfaces on which the kernel's rules need frames for other MAC addresses.

        The bypass does, and the forwarder's own promiscuous mode ends with its sockets. So do ARP replies to a NAT.
        """
        is_needed = self.public_addresses if self.is_routed else self.fails_open
        return self.interfaces if is_needed else ()


def parse_attachment(spec: Mapping[str, Any]) -> Attachment | None:
    """Return the attachment point; ``None`` if the spec has none of its fields and the forwarder is all there is.

    Raises:
        InvalidInputError: a field breaks its limit.
    """
    if FIELDS.isdisjoint(spec):
        return None
    point = read_record(AttachmentSpec, "", spec)
    lan, is_routed = point.ingress, point.mode == "routed"
    names = {"ingress": (lan,), "egress": (point.egress,), "other_ingress": point.other_ingress}
    for field, listed in names.items():
        if name := next((name for name in listed if name.startswith(OWN_PREFIX)), None):
            raise InvalidInputError(
                field, f"{name} is reserved: the agent creates the interfaces {OWN_PREFIX}*"
            )
    if not is_routed:
        interface_of("egress", point.egress)
        list_of("other_ingress", list(point.other_ingress), 0, 0)
    if lan == point.egress:
        raise InvalidInputError("egress", f"must differ from the LAN interface, {lan}")
    addresses = point.addresses if is_routed else ()
    return Attachment(
        lan,
        point.egress,
        is_routed,
        fails_open=point.on_failure == "open",
        propagates_link_state=bool(point.propagates_link_state) and not is_routed,
        public_addresses=_texts(
            one.address for one in addresses if not one.backends and len(one.address) == 4
        ),
        virtual_addresses=_texts(one.address for one in addresses if one.backends),
        others=tuple(sorted(set(point.other_ingress) - {lan})),
        has_standby=point.has_standby,
        resolver_lans=point.resolver_ingress,
    )


def with_routed_ports(spec: Mapping[str, Any], routed: Collection[RoutedPort]) -> Mapping[str, Any]:
    """Return a spec that bridges no routed port and, if it inspects all networks, lacks none of these.

    Raises:
        InvalidInputError: a field breaks its limit.
    """
    if not routed:
        return spec
    point = read_record(AttachmentSpec, "", spec)
    if point.mode != "routed" and any(each.interface in (point.ingress, point.egress) for each in routed):
        return {**spec, "mode": "routed"}
    if point.skipped_networks is None:
        return spec
    covered = {each.interface for each in routed if each.network not in ("", *point.skipped_networks)}
    missing = sorted(covered - {point.ingress, *point.other_ingress})
    return {**spec, "other_ingress": [*point.other_ingress, *missing]} if missing else spec


def _texts(addresses: Iterable[bytes]) -> tuple[str, ...]:
    return tuple(str(ip_address(address)) for address in sorted(set(addresses)))

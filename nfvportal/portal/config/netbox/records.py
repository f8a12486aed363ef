"""The NetBox objects that an import uses, in one form for all NetBox versions.

Each ``of`` takes an object of the REST API. ``FIELDS`` are the fields that it reads; NetBox 4.0 and later send only
those, and ignore the ones that they do not have.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Self

Row = Mapping[str, Any]
INTERFACE = "dcim.interface"


@dataclass(frozen=True, slots=True)
class Site:
    """A site."""

    FIELDS: ClassVar = "id,slug,name,latitude,longitude"
    id: int
    slug: str
    name: str
    latitude: float | None
    longitude: float | None

    @classmethod
    def of(cls, row: Row) -> Self:
        """Read an object of ``dcim/sites``."""
        place = [None if row.get(name) is None else float(row[name]) for name in ("latitude", "longitude")]
        return cls(row["id"], str(row["slug"]), str(row["name"]), *place)


@dataclass(frozen=True, slots=True)
class Device:
    """A device. Its name may be empty, and is unique only within its site and tenant."""

    FIELDS: ClassVar = "id,name,site,role,device_role,status"
    id: int
    name: str
    site_id: int
    role: str
    status: str

    @classmethod
    def of(cls, row: Row) -> Self:
        """Read an object of ``dcim/devices``. NetBox 3.6 renamed ``device_role`` to ``role``."""
        role = str((row.get("role") or row["device_role"])["slug"])
        return cls(row["id"], str(row["name"] or ""), int(row["site"]["id"]), role, _choice(row["status"]))


@dataclass(frozen=True, slots=True)
class Interface:
    """An interface of a device."""

    FIELDS: ClassVar = "id,device,name,enabled,mac_address,primary_mac_address"
    id: int
    device_id: int
    name: str
    is_enabled: bool
    mac: str

    @classmethod
    def of(cls, row: Row) -> Self:
        """Read an object of ``dcim/interfaces``. Since NetBox 4.2, a MAC address is an object."""
        mac = str((row.get("primary_mac_address") or row).get("mac_address") or "")
        return cls(
            row["id"], int(row["device"]["id"]), str(row["name"]), row.get("enabled", True), mac.lower()
        )


@dataclass(frozen=True, slots=True)
class Address:
    """An IP address with its prefix length. ``interface_id`` is ``None`` unless a device's interface has it."""

    FIELDS: ClassVar = "id,address,status,role,assigned_object_type,assigned_object_id"
    id: int
    address: str
    interface_id: int | None
    status: str
    role: str

    @classmethod
    def of(cls, row: Row) -> Self:
        """Read an object of ``ipam/ip-addresses``."""
        owner = int(row["assigned_object_id"]) if row["assigned_object_type"] == INTERFACE else None
        return cls(row["id"], str(row["address"]), owner, _choice(row["status"]), _choice(row.get("role")))


@dataclass(frozen=True, slots=True)
class Circuit:
    """A circuit. Its ``cid`` is unique only for its provider."""

    FIELDS: ClassVar = "id,cid,provider,status,commit_rate"
    id: int
    cid: str
    provider: str
    provider_slug: str
    status: str
    commit_bps: int | None

    @classmethod
    def of(cls, row: Row) -> Self:
        """Read an object of ``circuits/circuits``."""
        name, slug = (str(row["provider"][field]) for field in ("name", "slug"))
        return cls(
            row["id"], str(row["cid"]), name, slug, _choice(row["status"]), _bps(row.get("commit_rate"))
        )


@dataclass(frozen=True, slots=True)
class Termination:
    """One end of a circuit.

    Args:
        site_id: ``None`` if it ends at a provider network, a region, a site group or a location.
        interface_ids: the interfaces that its cable leads to.
        is_patched: whether its cable ends at a patch panel.
    """

    FIELDS: ClassVar = (
        "id,circuit,term_side,site,provider_network,termination_type,termination_id,port_speed,upstream_speed,"
        "link_peers,link_peers_type"
    )
    id: int
    circuit_id: int
    side: str
    site_id: int | None
    is_provider_network: bool
    port_bps: int | None
    upstream_bps: int | None
    interface_ids: tuple[int, ...]
    is_patched: bool

    @classmethod
    def of(cls, row: Row) -> Self:
        """Read an object of ``circuits/circuit-terminations``.

        NetBox 4.2 replaced ``site`` and ``provider_network`` by ``termination_type`` and ``termination_id``.
        """
        kind, peer_kind = row.get("termination_type"), row["link_peers_type"]
        site_id = row["termination_id"] if kind == "dcim.site" else (row.get("site") or {}).get("id")
        peers = row["link_peers"] if peer_kind == INTERFACE else ()
        return cls(
            id=row["id"],
            circuit_id=int(row["circuit"]["id"]),
            side=_choice(row["term_side"]),
            site_id=None if site_id is None else int(site_id),
            is_provider_network=kind == "circuits.providernetwork" or bool(row.get("provider_network")),
            port_bps=_bps(row.get("port_speed")),
            upstream_bps=_bps(row.get("upstream_speed")),
            interface_ids=tuple(int(peer["id"]) for peer in peers),
            is_patched=peer_kind in ("dcim.frontport", "dcim.rearport"),
        )


@dataclass(frozen=True, slots=True)
class Snapshot:
    """Everything that was read from NetBox."""

    sites: Sequence[Site] = ()
    devices: Sequence[Device] = ()
    interfaces: Sequence[Interface] = ()
    addresses: Sequence[Address] = ()
    circuits: Sequence[Circuit] = ()
    terminations: Sequence[Termination] = ()


def interfaces_behind(termination_id: int, paths: Sequence[Row]) -> tuple[int, ...]:
    """Return the interfaces whose cable path reaches a termination before any other one.

    A path is a list of steps, each a list of objects, whose types show only in their URLs.
    """
    found = set()
    for path in paths:
        nodes = [node for step in path["path"] for node in step]
        ends = [node["id"] for node in nodes if "/circuits/circuit-terminations/" in node["url"]]
        if ends[:1] == [termination_id]:
            found |= {int(node["id"]) for node in path["path"][0] if "/dcim/interfaces/" in node["url"]}
    return tuple(sorted(found))


def _choice(field: Any) -> str:
    return str((field["value"] if isinstance(field, Mapping) else field) or "")


def _bps(rate_kbps: Any) -> int | None:
    return int(rate_kbps) * 1000 if rate_kbps else None

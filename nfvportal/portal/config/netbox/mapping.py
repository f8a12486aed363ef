"""Turns NetBox objects into a configuration document. It uses neither the network nor the database."""

import re
import unicodedata
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, TypeVar

from nfvportal.portal.config.netbox.records import Circuit, Device, Interface, Site, Snapshot, Termination

MAX_NAME_CHARS: Final = 64
MAX_INTERFACE_BYTES: Final = 15
MAX_ADDRESSES: Final = 64
SHARED_ADDRESS_ROLES: Final = ("vip", "vrrp", "hsrp", "glbp", "carp")
_MAC: Final = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}")
Data = dict[str, Any]
Record = TypeVar("Record", Site, Device, Circuit)


@dataclass(frozen=True, slots=True, kw_only=True)
class Scope:
    """What to import; ``models.Source`` describes the fields. NetBox itself filters by tag, site and tenant."""

    roles: Mapping[str, str]
    tags: Sequence[str] = ()
    sites: Sequence[str] = ()
    tenants: Sequence[str] = ()
    statuses: Sequence[str] = ("active",)
    prefix_site: bool = False
    hub_interface: str = ""

    def excludes(self, record: Device | Circuit) -> str:
        """Return why the role or status of an object excludes it, or nothing."""
        if isinstance(record, Device) and record.role not in self.roles:
            return f"the role {record.role} is not mapped to a kind"
        return (
            f"the status is {record.status}" if self.statuses and record.status not in self.statuses else ""
        )


@dataclass(frozen=True, slots=True)
class Mapped:
    """A document, and the ``kind``, ``name`` and ``reason`` of everything that it leaves out."""

    document: dict[str, list[Data]]
    skipped: list[dict[str, str]]


def portal_name(text: str) -> str:
    """Return a text in the characters of the portal's names. It may be empty or too long.

    >>> portal_name("São Paulo GW #1"), portal_name("gw1.Example.NET"), portal_name("東京")
    ('sao-paulo-gw-1', 'gw1.example.net', '')
    """
    letters = unicodedata.normalize("NFKD", text.casefold())
    plain = "".join(char for char in letters if not unicodedata.combining(char))
    return re.sub(r"-*[^a-z0-9._-][^a-z0-9._]*", "-", plain).strip("._-")


def snapshot_map(snapshot: Snapshot, scope: Scope) -> Mapped:
    """Return the sections ``sites``, ``devices``, ``interfaces`` and ``links``.

    A field that is empty in NetBox is omitted, so it keeps its stored value. The name of an object never depends on
    other objects; otherwise a new namesake in NetBox would rename it.
    """
    return _Mapper(snapshot, scope).mapped()


class _UnusableError(Exception):
    """A circuit cannot become a link; the argument is the reason."""


class _Mapper:
    def __init__(self, snapshot: Snapshot, scope: Scope) -> None:
        self._snapshot, self._scope = snapshot, scope
        self._skipped: list[dict[str, str]] = []
        self._slugs = {site.id: site.slug for site in snapshot.sites}

    def mapped(self) -> Mapped:
        sites = self._named([(site, portal_name(site.slug)) for site in self._snapshot.sites])
        site_names = {site.id: name for site, name in sites.items()}
        devices = self._named(list(self._devices(site_names)))
        used = {device.site_id for device in devices}
        for site in [site for site in sites if site.id not in used]:
            self._skip_record(site, "it has no imported device")
            del sites[site]
        interfaces = self._interfaces({device.id: name for device, name in devices.items()})
        links = dict(self._links({key: f"{row['device']}:{row['name']}" for key, row in interfaces.items()}))
        link_names = self._named([(each, _link_name(each)) for each in links])
        document: dict[str, list[Data]] = {
            "sites": [
                _given(name=name, title=site.name, latitude=site.latitude, longitude=site.longitude)
                for site, name in sites.items()
            ],
            "devices": [
                {"name": name, "site": site_names[device.site_id], "kind": self._scope.roles[device.role]}
                for device, name in devices.items()
            ],
            "interfaces": list(interfaces.values()),
            "links": [{"name": name, **links[circuit]} for circuit, name in link_names.items()],
        }
        return Mapped(document, self._skipped)

    def _skip(self, kind: str, name: str, reason: str) -> None:
        self._skipped.append({"kind": kind, "name": name, "reason": reason})

    def _skip_record(self, record: Site | Device | Circuit, reason: str) -> None:
        if isinstance(record, Site):
            self._skip("site", record.slug, reason)
        elif isinstance(record, Device):
            site = self._slugs.get(record.site_id, f"site #{record.site_id}")
            self._skip("device", f"{record.name or f'#{record.id}'} at {site}", reason)
        else:
            self._skip("circuit", f"{record.provider} {record.cid}", reason)

    def _named(self, candidates: Sequence[tuple[Record, str]]) -> dict[Record, str]:
        """Return the objects whose name is valid and unique."""
        counts, named = Counter(name for _, name in candidates), {}
        for record, name in candidates:
            if not name:
                self._skip_record(record, "its name has no Latin letter or digit")
            elif len(name) > MAX_NAME_CHARS:
                self._skip_record(record, f"its name would have more than {MAX_NAME_CHARS} characters")
            elif counts[name] > 1:
                can_prefix = isinstance(record, Device) and not self._scope.prefix_site
                advice = "; prefix device names with the site" if can_prefix else ""
                self._skip_record(record, f"another one would get the same name{advice}")
            else:
                named[record] = name
        return named

    def _devices(self, site_names: Mapping[int, str]) -> Iterator[tuple[Device, str]]:
        for role in sorted(self._scope.roles.keys() - {device.role for device in self._snapshot.devices}):
            self._skip("role", role, "no device that matches the filters has a role with this slug")
        for device in self._snapshot.devices:
            if reason := self._scope.excludes(device):
                self._skip_record(device, reason)
            elif not device.name:
                self._skip_record(device, "it has no name")
            elif device.site_id not in site_names:
                self._skip_record(device, "its site is skipped, or the token may not view it")
            else:
                name = portal_name(device.name)
                yield (
                    device,
                    f"{site_names[device.site_id]}-{name}" if name and self._scope.prefix_site else name,
                )

    def _interfaces(self, device_names: Mapping[int, str]) -> dict[int, Data]:
        rows: dict[int, Data] = {}
        for interface in self._snapshot.interfaces:
            if (device := device_names.get(interface.device_id)) is None:
                continue
            label, mac = f"{device}:{interface.name}", interface.mac
            if reason := _interface_fault(interface):
                self._skip("interface", label, reason)
                continue
            if mac and not _MAC.fullmatch(mac):
                self._skip("MAC address", f"{mac} on {label}", "it is not a 48-bit address")
                mac = ""
            rows[interface.id] = _given(device=device, name=interface.name, mac=mac)
        for address in sorted(self._snapshot.addresses, key=lambda each: (each.role == "secondary", each.id)):
            if address.interface_id is None or (row := rows.get(address.interface_id)) is None:
                continue
            label = f"{address.address} on {row['device']}:{row['name']}"
            if address.status != "active":
                self._skip("address", label, f"the status is {address.status}")
            elif address.role in SHARED_ADDRESS_ROLES:
                self._skip("address", label, f"the role {address.role} marks a shared address")
            elif len(row.setdefault("addresses", [])) >= MAX_ADDRESSES:
                self._skip("address", label, f"an interface has at most {MAX_ADDRESSES} addresses")
            elif address.address not in row["addresses"]:
                row["addresses"].append(address.address)
        return rows

    def _links(self, interfaces: Mapping[int, str]) -> Iterator[tuple[Circuit, Data]]:
        ends: dict[int, list[Termination]] = defaultdict(list)
        for end in sorted(self._snapshot.terminations, key=lambda each: each.side):
            ends[end.circuit_id].append(end)
        for circuit in self._snapshot.circuits:
            try:
                yield circuit, self._link(circuit, ends[circuit.id], interfaces)
            except _UnusableError as error:
                self._skip_record(circuit, str(error))

    def _link(self, circuit: Circuit, ends: Sequence[Termination], interfaces: Mapping[int, str]) -> Data:
        if reason := self._scope.excludes(circuit):
            raise _UnusableError(reason)
        names = [_interface_at(end, interfaces) for end in ends if not end.is_provider_network]
        if not names:
            raise _UnusableError("it has no termination at a site")
        is_tunnel = len(names) == 1
        if is_tunnel and not self._scope.hub_interface:
            raise _UnusableError("only one side ends at a site; set a hub interface to import it as a tunnel")
        a, b = names[0], self._scope.hub_interface if is_tunnel else names[1]
        if a.partition(":")[0] == b.partition(":")[0]:
            raise _UnusableError(
                "it is an uplink of the hub" if is_tunnel else "both sides end at one device"
            )
        rates = [rate for rate in (circuit.commit_bps, *(end.port_bps for end in ends)) if rate]
        if not rates:
            raise _UnusableError("it has neither a commit rate nor a port speed")
        uploads = [end.upstream_bps for end in ends if end.upstream_bps and not end.is_provider_network]
        return _given(
            kind="wan",
            a=a,
            b=b,
            capacity_bps=min(rates),
            upload_bps=min(*uploads, circuit.commit_bps or uploads[0]) if uploads else None,
            provider=circuit.provider,
            tunnel_port="auto" if is_tunnel else None,
        )


def _link_name(circuit: Circuit) -> str:
    return portal_name(circuit.cid) and portal_name(f"{circuit.provider_slug}-{portal_name(circuit.cid)}")


def _interface_at(end: Termination, interfaces: Mapping[int, str]) -> str:
    if not end.interface_ids:
        raise _UnusableError(f"side {end.side} is not cabled to an interface")
    if len(end.interface_ids) > 1:
        raise _UnusableError(f"side {end.side} is cabled to several interfaces")
    if end.interface_ids[0] not in interfaces:
        raise _UnusableError(f"the interface at side {end.side} is not imported")
    return interfaces[end.interface_ids[0]]


def _interface_fault(interface: Interface) -> str:
    name = interface.name
    if name in ("", ".", "..") or not name.isprintable() or re.search(r"[/:\s]", name):
        return "Linux does not allow its name"
    if len(name.encode()) > MAX_INTERFACE_BYTES:
        return f"Linux does not allow a name of more than {MAX_INTERFACE_BYTES} bytes"
    return "" if interface.is_enabled else "it is disabled"


def _given(**fields: Any) -> Data:
    return {name: value for name, value in fields.items() if value not in (None, "")}

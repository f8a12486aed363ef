"""Configuration sections of the inventory."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final

from django import forms
from django.db.models import Model, QuerySet

from nfvportal.portal.accounts.access import Role
from nfvportal.portal.config.schema import object_schema
from nfvportal.portal.config.section import Actor, BatchSection, Data, Key
from nfvportal.portal.inventory import selectors
from nfvportal.portal.inventory.api.serializers import (
    DeviceSerializer,
    InterfaceSerializer,
    LinkSerializer,
    SiteSerializer,
)
from nfvportal.portal.inventory.desired import SPECS
from nfvportal.portal.inventory.kernel_needs import kernel_warnings
from nfvportal.portal.inventory.models import Device, Interface, Link
from nfvportal.portal.inventory.services import entities_delete, entities_save, with_fields
from nfvportal.portal.inventory.tunnel_ports import TunnelPorts
from nfvportal.portal.web.pages import widgets
from nfvportal.portal.web.pages.form_layout import Step

AUTO: Final = "auto"


class InventorySection(BatchSection):
    """Saves and deletes through the inventory's services."""

    reads = Role.VIEWER
    by_site = "read"
    manual = "devices.md"

    def __init__(self, name: str, actor: Actor) -> None:
        super().__init__(name, actor)
        self._serializer.validators = []
        self.drop_unique_validators(self.fields)

    def save_all(self, changes: Sequence[tuple[Any | None, Data]]) -> Sequence[Model]:
        """Create or update objects."""
        entities = [with_fields(row or self.model(), fields) for row, fields in changes]
        entities_save(entities=entities, actor=self.actor)
        return entities

    def delete_all(self, rows: Sequence[Any], *, is_undo: bool = False) -> None:
        """Delete objects."""
        entities_delete(entities=rows, actor=self.actor)


class Sites(InventorySection):
    """Sites: the locations of devices."""

    serializer = SiteSerializer
    audit = "inventory.site_{}"
    site_paths = ("pk",)
    bulk_path = "pk"
    individual = ("title", "latitude", "longitude")
    steps = (Step("Site", ["name", "title", "latitude", "longitude", "time_zone"]), Step("Tags", ["tags"]))
    loses = "history and alarms"
    form = "nfvportal.portal.config.changes.core_forms:SiteForm"


class Devices(InventorySection):
    """Devices and their agent roles."""

    serializer = DeviceSerializer
    audit = "inventory.device_{}"
    site_paths = ("site",)
    steps = (
        Step("Device", ["name", "site", "kind", "note"]),
        Step("Roles", ["roles"], "An enrolled device takes a new role without enrolling again."),
    )
    loses = "enrolment and history"

    def save_all(self, changes: Sequence[tuple[Device | None, Data]]) -> Sequence[Model]:
        """Save devices, and warn of added roles that their kernels cannot run."""
        for row, fields in changes:
            if row is not None:
                self.warnings += kernel_warnings(
                    [row], [role for role in fields.get("roles", ()) if role not in row.roles]
                )
        return super().save_all(changes)

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Offer the roles of the enabled apps."""
        return {"roles": widgets.ChoicesField(sorted(SPECS))}


class Interfaces(InventorySection):
    """Network interfaces, identified by device and name."""

    serializer = InterfaceSerializer
    audit = "inventory.interface_{}"
    key = ("device", "name")
    key_lookup = "device__name"
    site_paths = ("device__site",)
    fixed = ("device",)
    labels = {"mac": "MAC address"}
    learned = ("mac", "addresses")
    swappable = "name"

    def rows_named(self, keys: Collection[Key]) -> Iterable[Interface]:
        """Return the interfaces with these keys, and perhaps others of the same devices."""
        return _interfaces_named(keys)

    def page_of(self, row: Interface) -> str:
        """Return its device's page."""
        return f"{row.device.get_absolute_url()}#interfaces"


class Links(InventorySection):
    """Links between two interfaces, each written as device:interface."""

    serializer = LinkSerializer
    audit = "inventory.link_{}"
    site_paths = ("a__device__site", "b__device__site")
    fixed = ("name",)
    labels = {"a": "First interface", "b": "Second interface", "cost_per_gb": "Cost per GB"}
    steps = (
        Step(
            "Link",
            ["name", "kind", "a", "b"],
            "To connect a branch to the WAN, choose Add uplink on its page instead.",
        ),
        Step("Provider", ["capacity_bps", "upload_bps", "provider", "monthly_gb", "cost_per_gb", "delay_ms"]),
        Step("Tunnel", ["tunnel_port", "is_trusted"], f"The port {AUTO} selects a free one."),
    )

    def __init__(self, name: str, actor: Actor) -> None:
        super().__init__(name, actor)
        self._listed: list[Data] = []
        self._ports = TunnelPorts()

    def rows(self) -> QuerySet[Link]:
        """Return all links."""
        return Link.objects.select_related("a__device", "b__device").order_by()

    def related(self, field: Any, names: Collection[str]) -> Mapping[str, Model]:
        """Return interfaces by ``device:interface``."""
        return {str(row): row for row in _interfaces_named([name.partition(":")[::2] for name in names])}

    def expand(self, row: Link | None, data: Data) -> Data:
        """Let ``tunnel_port: auto`` keep the port of a link whose ends stay."""
        ends = {"a": str(row.a), "b": str(row.b)} if row else {}
        if (
            _is_auto(data)
            and row
            and row.tunnel_port
            and all(data.get(name, end) == end for name, end in ends.items())
        ):
            return {**data, "tunnel_port": row.tunnel_port}
        self._listed.append({**ends, **data})
        return data

    @contextmanager
    def batch(self, count: int) -> Iterator[None]:
        """Offer the ports that neither a stored link nor the document uses."""
        self._ports = TunnelPorts()
        if any(map(_is_auto, self._listed)):
            names = {name for data in self._listed for name in _device_names(data)}
            devices = Device.objects.in_bulk(names, field_name="name")
            self._ports.load(devices.values())
            for data in self._listed:
                if re.fullmatch("[0-9]{5}", port := str(data.get("tunnel_port"))):
                    ends = (devices[name] for name in _device_names(data) if name in devices)
                    self._ports.reserve(int(port), *ends)
        self._listed = []
        yield

    def validate(self, row: Link | None, data: Data) -> Any:
        """Replace ``auto`` by a port that is free at both ends."""
        fields = super().validate(row, {**data, "tunnel_port": None} if _is_auto(data) else data)
        devices = {(fields.get(end) or getattr(row, end)).device for end in ("a", "b")}
        if _is_auto(data):
            kept = row and row.tunnel_port
            if row and kept and self._ports.is_free(kept, *devices - {row.a.device, row.b.device}):
                fields["tunnel_port"] = kept
            else:
                fields["tunnel_port"] = self._ports.take(*sorted(devices, key=str))
        if fields.get("tunnel_port"):
            self._ports.reserve(fields["tunnel_port"], *devices)
        return fields

    def schema(self) -> Data:
        """Add ``auto`` to the derived schema."""
        schema = object_schema(self)
        port = schema["properties"]["tunnel_port"]
        description = f"{port.pop('description')} `{AUTO}` assigns a free port."
        schema["properties"]["tunnel_port"] = {"description": description, "anyOf": [port, {"const": AUTO}]}
        return schema


def _device_names(data: Data) -> list[str]:
    names = (str(data.get(end)).partition(":")[0] for end in ("a", "b"))
    return [name for name in names if name.isprintable()]


def _is_auto(data: Data) -> bool:
    return str(data.get("tunnel_port")).lower() == AUTO


def _interfaces_named(keys: Collection[Key]) -> QuerySet[Interface]:
    devices, names = ({key[at] for key in keys} for at in (0, 1))
    return selectors.interface_list().order_by().filter(device__name__in=devices, name__in=names)

"""The configuration section of NetBox sources."""

from collections.abc import Mapping

from django import forms

from nfvportal.portal.config.netbox.api.serializers import NetBoxSourceSerializer
from nfvportal.portal.config.netbox.models import Source
from nfvportal.portal.config.netbox.services import source_delete, source_save
from nfvportal.portal.config.section import Data, Section, Services
from nfvportal.portal.inventory.models import DeviceKind
from nfvportal.portal.web.pages import widgets
from nfvportal.portal.web.pages.form_layout import Step


class Sources(Section):
    """NetBox servers to import from, each with its filters and schedule."""

    serializer = NetBoxSourceSerializer
    services = Services(source_save, source_delete)
    audit = "netbox.source_{}"
    secrets = bound_secrets = ("token",)
    unordered = ("tags", "sites", "tenants", "statuses")
    bound_to = ("url",)
    manual = "netbox.md"
    labels = {"token": "API token", "roles": "Device roles"}
    steps = (
        Step("Server", ["name", "url", "token", "interval_s", "ca_certificate"]),
        Step("Filters", ["tags", "sites", "tenants", "statuses"]),
        Step("Mapping", ["roles", "hub_interface", "prefix_site"]),
    )

    def represent(self, row: Source) -> Data:
        """Add the write-only token."""
        data = {**super().represent(row), "token": row.token}
        return {name: data[name] for name in self.fields}

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Map roles in rows."""
        inputs = widgets.Input("Role's slug", example="router"), widgets.Input("Kind", DeviceKind.values)
        return {"roles": widgets.MappingField(*inputs, help_text="Devices with other roles are skipped.")}

    def page_of(self, row: Source) -> str:
        """Return the list of sources."""
        return "/config/netbox/"

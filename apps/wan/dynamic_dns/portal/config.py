"""The configuration section of dynamic DNS."""

from django.db.models import QuerySet

from apps.wan.dynamic_dns.portal.api import DynamicDnsSerializer
from apps.wan.dynamic_dns.portal.models import DynamicDns
from apps.wan.dynamic_dns.portal.services import dynamic_dns_delete, dynamic_dns_save
from apps.wan.shared.portal.gateway_section import GatewaySection
from nfvportal.portal.config.section import Data


class Names(GatewaySection):
    """DNS names that follow the working line of a gateway."""

    serializer = DynamicDnsSerializer
    audit = "wan.dynamic_dns"
    key = ("gateway",)
    secrets = bound_secrets = ("password",)
    bound_to = ("server",)
    manual = "wan/remote-access.md#keep-a-name-on-the-working-line"
    tab = "wan/#dynamic-dns"
    loses = "password"

    def rows(self) -> QuerySet[DynamicDns]:
        """Return the names of all gateways."""
        return DynamicDns.objects.select_related("gateway")

    def represent(self, row: DynamicDns) -> Data:
        """Add the write-only password."""
        return {**super().represent(row), "password": row.password}

    def save(self, row: DynamicDns | None, fields: Data) -> DynamicDns:
        """Save with an audit entry."""
        return dynamic_dns_save(row=row or DynamicDns(), fields=fields, actor=self.actor)

    def delete(self, row: DynamicDns) -> None:
        """Delete with an audit entry."""
        dynamic_dns_delete(row=row, actor=self.actor)

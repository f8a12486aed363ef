"""The configuration section of dynamic DNS."""

from apps.wan.dynamic_dns.portal.api import DynamicDnsSerializer
from apps.wan.dynamic_dns.portal.models import DynamicDns
from apps.wan.dynamic_dns.portal.services import dynamic_dns_delete, dynamic_dns_save
from apps.wan.shared.portal.gateway_section import GatewaySection
from nfvportal.portal.config.section import Data, Services


class Names(GatewaySection):
    """DNS names that follow the working line of a gateway."""

    serializer = DynamicDnsSerializer
    services = Services(dynamic_dns_save, dynamic_dns_delete)
    audit = "wan.dynamic_dns_{}"
    key = ("gateway",)
    secrets = bound_secrets = ("password",)
    bound_to = ("server",)
    manual = "wan/remote-access.md#keep-a-name-on-the-working-line"
    tab = "wan/#dynamic-dns"
    loses = "password"

    def represent(self, row: DynamicDns) -> Data:
        """Add the write-only password."""
        return {**super().represent(row), "password": row.password}

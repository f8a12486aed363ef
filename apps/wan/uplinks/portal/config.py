"""The configuration section of uplinks."""

from collections.abc import Iterator

from django.db.models import Exists, OuterRef, QuerySet

from apps.wan.internet.portal.models import wan_settings_of
from apps.wan.pairs.portal.models import WanLink
from apps.wan.shared.portal.gateway_section import GatewaySection
from apps.wan.uplinks.portal.api import GatewayUplinkSerializer
from apps.wan.uplinks.portal.models import PROVIDER_FIELDS, Uplink
from apps.wan.uplinks.portal.services import uplink_delete, uplink_save
from nfvportal.portal.config.section import Services
from nfvportal.portal.web.pages.form_layout import Step


class Uplinks(GatewaySection):
    """The Internet uplinks of gateways. An export omits those below tunnels, whose links describe them."""

    serializer = GatewayUplinkSerializer
    services = Services(uplink_save, uplink_delete)
    audit = "wan.uplink_{}"
    audit_subject = "{row}"
    key = ("gateway", "interface")
    is_implied = True
    manual = "wan/guide.md#add-or-remove-an-uplink"
    fixed = ("gateway", "interface")
    port_fields = ("interface",)
    labels = {"interface": "Port", "cost_per_gb": "Cost per GB"}
    steps = (Step("Connection", ["gateway", "interface"]), Step("Provider", PROVIDER_FIELDS))
    loses = "history"
    form = "apps.wan.uplinks.portal.forms:UplinkForm"

    def rows(self) -> QuerySet[Uplink]:
        """Return all uplinks."""
        rows = Uplink.objects.select_related("gateway", "interface__device")
        return rows.annotate(has_tunnel=Exists(WanLink.objects.filter(uplink=OuterRef("pk"))))  # type: ignore[no-redef]  # the model declares it

    def is_exported(self, row: Uplink) -> bool:
        """Whether no link describes it."""
        return not row.has_tunnel

    is_prunable = is_exported

    def dependents(self, row: Uplink) -> Iterator[str]:
        """Say where its traffic goes."""
        if row.gateway.uplinks.count() > 1:
            yield "Its traffic moves to the other uplinks. Connections that use its provider's address end."
        elif wan_settings_of(row.gateway).is_managed:
            yield f"This is the only uplink of {row.gateway}. Its hosts lose local break-out and its port forwards."

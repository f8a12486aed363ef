"""What the sections of a gateway's settings share."""

from typing import Any, ClassVar

from django.db.models import QuerySet

from nfvportal.portal.accounts.access import Role
from nfvportal.portal.config.section import Section


class GatewaySection(Section):
    """Objects that belong to one gateway. ``tab`` shows them on the site's page."""

    key_lookup = "gateway__name"
    reads = Role.VIEWER
    site_paths = ("gateway__site",)
    by_site = "read"
    fixed: ClassVar[tuple[str, ...]] = ("gateway",)
    device_field = "gateway"
    tab: ClassVar[str] = "wan/"

    def rows(self) -> QuerySet[Any]:
        """Return the rows of all gateways, with those that they refer to."""
        model = self.serializer.Meta.model  # type: ignore[attr-defined]
        rows: QuerySet[Any] = model.objects.select_related(
            *(each.name for each in model._meta.fields if each.is_relation)
        )
        return rows

    def page_of(self, row: Any) -> str:
        """Return the site's page."""
        return f"/sites/{row.gateway.site_id}/{self.tab}"

    def audit_subject(self, row: Any) -> str:
        """Return the gateway's name."""
        return str(row.gateway.name)

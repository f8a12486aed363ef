"""What the sections of a gateway's settings share."""

from typing import Any, ClassVar

from nfvportal.portal.accounts.access import Role
from nfvportal.portal.config.section import Section


class GatewaySection(Section):
    """Objects that belong to one gateway. ``tab`` shows them on the site's page."""

    key_lookup = "gateway__name"
    audit_subject = "{row.gateway}"
    reads = Role.VIEWER
    site_paths = ("gateway__site",)
    by_site = "read"
    fixed: ClassVar[tuple[str, ...]] = ("gateway",)
    device_field = "gateway"
    tab: ClassVar[str] = "wan/"

    def page_of(self, row: Any) -> str:
        """Return the site's page."""
        return f"/sites/{row.gateway.site_id}/{self.tab}"

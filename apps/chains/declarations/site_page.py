"""What ``chains`` adds to a site's page."""

from typing import Final

from nfvportal.plugins import SitePart

SITE_PARTS: Final[tuple[SitePart, ...]] = (
    SitePart(
        "Security",
        "apps.chains.views.security_panel:chains_panel",
        410,
        roles=("wan.gateway", "chains.classifier"),
        by_site=False,
    ),
)

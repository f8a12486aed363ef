"""What ``wan`` adds to a site's page."""

from typing import Final

from nfvportal.plugins import SitePart

SITE_PARTS: Final[tuple[SitePart, ...]] = ()

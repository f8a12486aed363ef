"""What ``wan`` adds to a site's page."""

from typing import Final

from nfvportal.plugins import SitePart


def _part(tab: str, function: str, position: int) -> SitePart:
    return SitePart(tab, f"apps.wan.views.{function}", position, roles=("wan.gateway",))


SITE_PARTS: Final = (
    _part("Summary", "usage:top_hosts", 130),
    _part("WAN", "wan_tab:uplinks", 210),
    _part("LAN", "lan_tab:networks", 310),
    _part("Security", "security:blocked_hosts", 420),
    _part("Security", "security:rules", 430),
    _part("Security", "security:forwards", 440),
    _part("Security", "security:helpers", 450),
    _part("Security", "security:log", 490),
    _part("Traffic", "usage:usage", 530),
)

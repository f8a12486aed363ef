"""What ``wan`` adds to a site's page."""

from typing import Final

from nfvportal.plugins import SitePart


def _part(tab: str, function: str, position: int) -> SitePart:
    return SitePart(tab, f"apps.wan.views.{function}", position, roles=("wan.gateway",))


SITE_PARTS: Final = (
    _part("Summary", "pair_choice:choice", 105),
    _part("Summary", "live_links:links", 110),
    _part("Summary", "usage:top_hosts", 130),
    _part("WAN", "wan_tab:uplinks", 210),
    _part("WAN", "pair_choice:choice", 220),
    _part("WAN", "wan_tab:pair_details", 230),
    _part("LAN", "lan_tab:networks", 310),
    _part("LAN", "routing:routing", 350),
    _part("Security", "dns_panel:dns_by_network", 415),
    _part("Security", "security:blocked_hosts", 420),
    _part("Security", "security:rules", 430),
    _part("Security", "security:inbound", 435),
    _part("Security", "security:forwards", 440),
    _part("Security", "security:helpers", 450),
    _part("Traffic", "pair_choice:choice", 505),
    _part("Traffic", "qos:qos", 510),
    _part("Traffic", "usage:usage", 530),
    _part("Devices", "standby:gateways", 620),
    _part("Tools", "pair_choice:choice", 705),
    _part("Tools", "tools:checks", 710),
    _part("Tools", "tools:gateway_tools", 720),
)

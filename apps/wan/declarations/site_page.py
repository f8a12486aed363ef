"""What ``wan`` adds to a site's page."""

from typing import Final

from nfvportal.plugins import SitePart


def _part(tab: str, function: str, position: int) -> SitePart:
    return SitePart(tab, f"apps.wan.{function}", position, roles=("wan.gateway",))


SITE_PARTS: Final = (
    _part("Summary", "uplinks.portal.views:summary", 103),
    _part("Summary", "pairs.portal.pair_choice:choice", 105),
    _part("Summary", "pairs.portal.live_links:links", 110),
    _part("Summary", "lan.portal.usage_views:top_hosts", 130),
    _part("WAN", "uplinks.portal.views:uplinks", 205),
    _part("WAN", "internet.portal.views:internet", 207),
    _part("WAN", "dynamic_dns.portal.views:panels", 208),
    _part("WAN", "forwards.portal.views:panels", 209),
    _part("WAN", "gateway.portal.wan_tab:connections", 210),
    _part("WAN", "direct.portal.views:panels", 213),
    _part("WAN", "ipsec.portal.views:peers", 214),
    _part("WAN", "pairs.portal.pair_choice:choice", 220),
    _part("WAN", "gateway.portal.wan_tab:pair_details", 230),
    _part("LAN", "lan.portal.views:networks", 310),
    _part("LAN", "routing.portal.views:routing", 350),
    _part("Security", "lan.portal.dns_panel:dns_by_network", 415),
    _part("Security", "firewall.portal.views:blocked_hosts", 420),
    _part("Security", "firewall.portal.views:rules", 430),
    _part("Security", "remote.portal.views:blocks", 433),
    _part("Security", "firewall.portal.views:inbound", 435),
    _part("Security", "firewall.portal.views:forwards", 440),
    _part("Security", "firewall.portal.views:helpers", 450),
    _part("Security", "export.portal.views:panels", 460),
    _part("Traffic", "internet.portal.views:classes", 503),
    _part("Traffic", "pairs.portal.pair_choice:choice", 505),
    _part("Traffic", "qos.portal.views:qos", 510),
    _part("Traffic", "lan.portal.usage_views:usage", 530),
    _part("Devices", "standby.portal.views:gateways", 620),
    _part("Tools", "pairs.portal.pair_choice:choice", 705),
    _part("Tools", "diagnostics.portal.views:checks", 710),
    _part("Tools", "diagnostics.portal.views:gateway_tools", 720),
)

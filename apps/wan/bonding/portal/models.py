"""The settings with which a site pair uses several links at once."""

from django.db import models

from apps.wan.bonding.settings import BONDING
from apps.wan.shared.portal.columns import column


class BondingSettings(models.Model):
    """Fields of ``SitePair``."""

    has_tcp_proxy = column(BONDING["has_tcp_proxy"])
    tcp_bypass = column(BONDING["tcp_bypass"])
    has_disjoint_paths = column(BONDING["has_disjoint_paths"])
    spreads_flows = column(BONDING["spreads_flows"])
    proxies_ipv6 = column(BONDING["proxies_ipv6"])

    class Meta:
        abstract = True

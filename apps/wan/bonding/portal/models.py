"""The settings with which a site pair uses several links at once."""

from django.db import models

from apps.wan.shared.portal.validators import validate_bypass


class BondingSettings(models.Model):
    """Fields of ``SitePair``."""

    has_tcp_proxy = models.BooleanField(
        "TCP proxy",
        default=False,
        help_text="Relay plain TCP connections over MPTCP, so that they use all links.",
    )
    tcp_bypass = models.JSONField(
        "TCP proxy bypass",
        default=list,
        blank=True,
        validators=[validate_bypass],
        help_text='Server ports and prefixes that are not proxied, e.g. ["22", "10.20.0.7/32"].',
    )
    has_disjoint_paths = models.BooleanField(
        "disjoint paths",
        default=False,
        db_default=False,
        help_text="Route the subflows of an MPTCP connection over different links, even if they share an address.",
    )
    measures_rates = models.BooleanField(
        "measure link rates",
        default=True,
        db_default=False,
        help_text="QoS, reservations and steering follow what each link delivers, up to its bandwidth.",
    )
    spreads_flows = models.BooleanField(
        "spread flows",
        default=True,
        db_default=False,
        help_text="UDP and unproxied TCP flows use all unmetered links, each flow one. Calls are not spread.",
    )
    proxies_ipv6 = models.BooleanField(
        "proxy IPv6",
        default=True,
        db_default=False,
        help_text="Wherever the TCP proxy carries IPv4, it also carries IPv6.",
    )

    class Meta:
        abstract = True

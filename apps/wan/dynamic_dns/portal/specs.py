"""Dynamic DNS in the specs of gateways."""

import re
from collections.abc import Collection

from apps.wan.dynamic_dns.portal.models import DynamicDns
from apps.wan.formats.remote_spec import DynamicName


def dynamic_names(gateway_ids: Collection[int]) -> dict[int, DynamicName]:
    """Return the name of each of some gateways that has one, and its password."""
    rows = DynamicDns.objects.filter(gateway__in=gateway_ids).select_related("gateway__routing")
    return {
        row.gateway_id: DynamicName(
            row.name,
            row.protocol,
            row.server,
            row.login,
            row.password,
            row.address_url,
            _addresses(row) or None,
        )
        for row in rows
        if row.password
    }


def _addresses(row: DynamicDns) -> dict[str, str]:
    """Return the IPv4 addresses among the public addresses of the gateway's lines."""
    routing = getattr(row.gateway, "routing", None)
    items = (each.partition("=") for each in (routing.public_addresses if routing else ()))
    return {port: host for port, _, host in items if re.fullmatch(r"[\d.]+", host)}

"""Changes to dynamic DNS, and what gateways report of it."""

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

from apps.wan.dynamic_dns.portal.models import DynamicDns
from apps.wan.formats.remote_spec import NSUPDATE, parse_server, parse_word
from apps.wan.lan.engine.values import parse_domain
from apps.wan.routing.portal.services import gateway_check
from apps.wan.standby.portal.services import with_standbys_mark
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.sealing import seal
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.services import Actor, fields_clean, validation_reported, with_fields

FIELDS: Final = ("name", "protocol", "server", "login", "address_url")
_BASE64: Final = re.compile("([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?")
_REPORTED: Final = ("name", "uplink", "address", "error")


def _fields(row: DynamicDns) -> dict[str, Any]:
    return {name: getattr(row, name) for name in FIELDS}


@recorded("row")
def dynamic_dns_save(row: DynamicDns, fields: Mapping[str, Any], actor: Actor) -> DynamicDns:
    """Create or change it. A stored password is never sent to another server.

    Raises:
        InvalidInputError: names the field.
    """
    with validation_reported(row):
        before = _fields(row) if row.pk else None
        with_fields(row, {name: fields[name] for name in fields.keys() - {"password"}}, fixed=["gateway"])
        _clean(row)
        after, password = _fields(row), parse_word("password", fields.get("password", ""))
        if not password and (not before or before["server"] != row.server):
            raise InvalidInputError("password", "is needed, also again for another server")
        if row.protocol == NSUPDATE and not _BASE64.fullmatch(password or row.password):
            raise InvalidInputError(
                "password", "must be the key's secret in Base64, as tsig-keygen prints it"
            )
        has_new_password = bool(password) and password != row.password
        if has_new_password:
            row.password_sealed = seal(password)
        if before != after or has_new_password:
            row.report = {}
            row.save(update_fields=before and [*FIELDS, "password_sealed", "report"])
            with_standbys_mark([row.gateway_id])
    return row


def _clean(row: DynamicDns) -> None:
    gateway_check(row.gateway)
    if not row.gateway.uplinks.exists():
        raise InvalidInputError("gateway", f"{row.gateway} has no uplink; add one on its WAN tab")
    row.name, row.server = parse_domain("name", row.name), row.server.strip().lower()
    if "." not in row.name:
        raise InvalidInputError("name", "must be a whole name, like vpn.example.com")
    if DynamicDns.objects.filter(name=row.name).exclude(pk=row.pk).exists():
        raise InvalidInputError("name", "another gateway keeps this name")
    parse_server("server", row.server)
    if not parse_word("address_url", row.address_url).startswith("https://"):
        raise InvalidInputError("address_url", "must begin with https://")
    parse_word("login", row.login)
    fields_clean(row)


@recorded("row")
def dynamic_dns_delete(row: DynamicDns, actor: Actor) -> None:
    """Stop the updates. The name keeps its last address."""
    DynamicDns.objects.filter(pk=row.pk).delete()
    with_standbys_mark([row.gateway_id])


def password_revoke(gateway: Device) -> None:
    """Forget the password that a stolen gateway has, so that the page asks for a new one."""
    DynamicDns.objects.filter(gateway=gateway).update(password_sealed="", report={})


def updates_record(states: Sequence[Event]) -> None:
    """Store the last update in the states of gateways, oldest first."""
    reports = {
        each.device_id: each.data.get("dynamic_name") for each in states if each.data.get("dynamic_name")
    }
    for gateway_id, report in reports.items():
        if isinstance(report, dict):
            values = {name: str(report.get(name, "")).replace("\0", "")[:300] for name in _REPORTED}
            DynamicDns.objects.filter(gateway=gateway_id, name=values.pop("name")).update(report=values)

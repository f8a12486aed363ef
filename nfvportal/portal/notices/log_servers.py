"""Changes to the log server and the flow collector. There is at most one of each."""

from collections.abc import Mapping
from typing import Any, Final

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.export.syslog import Receiver, parse_certificates, parse_server_host
from nfvportal.portal.alarms.services import alarm_clear
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.events.cursor import cursor_at_end
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.services import Actor, fields_clean, validation_reported, with_fields
from nfvportal.portal.notices.models import LogServer
from nfvportal.sdk.tls import client_context

FIELDS: Final = ("name", "protocol", "host", "port", "ca_certificate")
LIST_URL: Final = LogServer().get_absolute_url()
NOT_DELIVERED: Final = "notices.logs_not_delivered"


def gateway_receivers() -> tuple[Receiver | None, Receiver | None]:
    """Return the log server and the flow collector."""
    receivers = {row.protocol == LogServer.IPFIX: row.receiver for row in LogServer.objects.only(*FIELDS)}
    return receivers.get(False), receivers.get(True)


def alarm_key(row: LogServer) -> str:
    """Return the key of a server's alarm."""
    return f"log_server:{row.pk}"


@recorded("row")
def log_server_save(row: LogServer, fields: Mapping[str, Any], actor: Actor) -> LogServer:
    """Create or change a server. A new one gets the records from now on.

    Raises:
        InvalidInputError: names the field.
    """
    with validation_reported(row):
        was_collector = row.protocol == LogServer.IPFIX
        with_fields(row, fields)
        if row.pk and was_collector != (row.protocol == LogServer.IPFIX):
            raise InvalidInputError("protocol", "cannot change between syslog and IPFIX; add another server")
        _clean(row)
        if not row.pk:
            row.audit_cursor, row.event_cursor = cursor_at_end(AuditEntry), cursor_at_end(Event)
        row.delivered_at, row.error = None, ""
        row.save(update_fields=[*FIELDS, "delivered_at", "error"] if row.pk else None)
        _devices_mark()
    return row


@recorded("row")
def log_server_delete(row: LogServer, actor: Actor) -> None:
    """Delete a server. Gateways discard the records that wait for it."""
    alarm_clear(kind=NOT_DELIVERED, key=alarm_key(row))
    _devices_mark()
    row.delete()


def _clean(row: LogServer) -> None:
    row.host = row.host.strip().lower().strip("[]").removesuffix(".")
    if parse_server_host("host", row.host).count(":") == 1:
        raise InvalidInputError("host", "must be without the port, which has a field of its own")
    try:
        row.host.encode("idna")
    except UnicodeError as error:
        raise InvalidInputError("host", "must be an address or a DNS name") from error
    row.ca_certificate = parse_certificates(
        "ca_certificate", row.ca_certificate.replace("\r\n", "\n").strip()
    )
    if row.ca_certificate and row.protocol != LogServer.TLS:
        raise InvalidInputError("ca_certificate", "must be empty without TLS")
    try:
        if row.ca_certificate:
            client_context(row.ca_certificate)
    except ValueError as error:
        raise InvalidInputError("ca_certificate", "is cut short, or no certificate") from error
    fields_clean(row)
    for other in LogServer.objects.exclude(pk=row.pk):
        if (other.protocol == LogServer.IPFIX) == (row.protocol == LogServer.IPFIX):
            raise InvalidInputError("protocol", f"{other} takes these records already; have it pass them on")


def _devices_mark() -> None:
    devices_mark(Device.objects.exclude(roles=[]).values_list("pk", flat=True))

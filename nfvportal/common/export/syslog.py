"""Records for a log server: JSON in RFC 5424 messages, framed for TLS (RFC 5425) or plain TCP (RFC 6587)."""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Annotated, Final

from nfvportal.common.checks import flag_of
from nfvportal.common.inputs.records import OMIT, pattern, whole

WARNING, NOTICE, INFO = 4, 5, 6
# rsyslog cuts longer ones by default.
MAX_MESSAGE_BYTES: Final = 8000
_LOCAL_0, _LONG_VALUE_BYTES = 16, 300

parse_server_host: Final = pattern(re.compile(r"[a-z0-9:][a-z0-9.:_-]{0,252}"), "an address or a DNS name")
parse_certificates: Final = pattern(
    re.compile(r"(?:-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----\s*){0,8}"),
    "PEM, from -----BEGIN CERTIFICATE----- to -----END CERTIFICATE-----",
)


@dataclass(frozen=True, slots=True)
class Receiver:
    """A log server or a flow collector. Without ``ca_certificate``, the system's authorities apply."""

    host: Annotated[str, parse_server_host]
    port: Annotated[int, whole(1, 65_535)]
    has_tls: Annotated[bool, flag_of, OMIT] = False
    ca_certificate: Annotated[str, parse_certificates, OMIT] = ""


def message_of(sender: str, kind: str, at_s: float, fields: Mapping[str, object], severity: int) -> bytes:
    """Return a message with its length. It is ASCII without line breaks; one that is too long loses its long values.

    >>> message_of("lyon-gw", "denied", 0, {"host": "a\\nb"}, WARNING)
    b'76 <132>1 1970-01-01T00:00:00.000Z lyon-gw nfvportal - denied - {"host":"a\\\\nb"}'
    """
    at = datetime.fromtimestamp(at_s, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    head = f"<{8 * _LOCAL_0 + severity}>1 {at} {re.sub('[^!-~]', '?', sender)[:255]} nfvportal - {kind} - "
    if len(body := _json(fields)) > MAX_MESSAGE_BYTES - len(head):
        short = {name: value for name, value in fields.items() if len(_json(value)) <= _LONG_VALUE_BYTES}
        body = _json(short | {"omitted": [name for name in fields if name not in short]})
    return f"{len(head) + len(body)} {head}{body}".encode()


def _json(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))

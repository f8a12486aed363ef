"""One alert per incident at on-call services: updates join it, and the recovery resolves it.

Every request names the alert by a key that is computed from the database, so any host can send any of them, and
sending one twice changes nothing.
"""

from typing import Any, Final
from urllib.parse import quote

import requests
from apprise import OverflowMode
from apprise.plugins.jira import JIRA_API_LOOKUP
from apprise.plugins.opsgenie import OPSGENIE_API_LOOKUP

from nfvportal.portal.notices.markup import plugin_of

# Apprise's plugin -> its attribute for the key, its action that opens an alert, and the one that resolves it.
PAGERS: Final = {
    "firehydrant": ("dedup", "trigger", "resolve"),
    "goalert": ("dedup", "trigger", "close"),
    "ilert": ("dedup", "trigger", "resolve"),
    "incidentio": ("dedup", "trigger", "resolve"),
    "jira": ("alias", "new", "close"),
    "opsgenie": ("alias", "new", "close"),
    "pagerduty": ("dedup", "trigger", "resolve"),
    "signl4": ("external_id", "trigger", "resolve"),
    "splunk": ("entity_id", "map", "recovery"),  # "map" keeps warning and critical apart
    "squadcast": ("dedup", "trigger", "resolve"),
}
# Apprise closes these alerts only by request IDs that the same process, or its local disk, remembers. Without
# them it sends nothing and reports success.
ALERT_APIS: Final = {"jira": JIRA_API_LOOKUP, "opsgenie": OPSGENIE_API_LOOKUP}
PREFIX_LENGTH_MAX: Final = 100  # PagerDuty's keys have at most 255 characters


def alert_select(service: Any, key: str, text: str, is_resolved: bool) -> None:
    """Make a pager's next notification open, update or resolve the alert ``key``; other services stay as they are.

    A key in the recipient's URL becomes a prefix: alone, it would let one recovery resolve all incidents.
    """
    plugin = plugin_of(service)
    if plugin not in PAGERS:
        return
    attribute, opens, resolves = PAGERS[plugin]
    prefix = getattr(service, attribute)
    if plugin == "splunk" and prefix.endswith(f"/{service.routing_key}"):  # Apprise's default
        prefix = ""
    setattr(service, attribute, f"{prefix[:PREFIX_LENGTH_MAX]}-{key}" if prefix else key)
    service.action = resolves if is_resolved else opens
    if plugin == "pagerduty":  # the summary is limited to 1,024 characters
        service.overflow_mode = OverflowMode.TRUNCATE
        service.details.setdefault("text", text)


def closes_by_alias(service: Any) -> bool:
    """Whether the next notification must be sent with ``alert_close`` instead of Apprise."""
    return plugin_of(service) in ALERT_APIS and service.action == "close"


def alert_close(service: Any, note: str) -> str:
    """Close the selected Opsgenie or Jira alert; return the error, empty on success."""
    alerts = ALERT_APIS[plugin_of(service)][service.region_name]
    try:
        response = requests.post(
            f"{alerts}/{quote(service.alias, safe='')}/close",
            params={"identifierType": "alias"},
            headers={"Authorization": f"GenieKey {service.apikey}"},
            json={
                "source": service.app_desc,
                "note": note,
                **({"user": service.user} if service.user else {}),
            },
            verify=service.verify_certificate,
            timeout=service.request_timeout,
            allow_redirects=False,
        )
    except requests.RequestException as error:
        return f"Failed to close the alert: {error}"
    status = response.status_code
    return "" if 200 <= status < 300 else f"Failed to close the alert: HTTP status {status}"

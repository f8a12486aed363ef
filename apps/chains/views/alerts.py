"""The tab Alerts of a chain."""

from typing import Final
from urllib.parse import urlencode

from django.http import HttpRequest, HttpResponse
from django.template.defaultfilters import pluralize
from django.urls import reverse

from apps.chains.events import AlertData
from apps.chains.models import Chain
from apps.chains.rule_specs import has_rule_parameters
from apps.chains.selectors.alerts import alert_data, alert_list
from apps.chains.selectors.words import lines_html
from apps.chains.services.analysis import types_of
from apps.chains.views.graphs import Json
from apps.chains.views.parts import plain_table
from nfvportal.plugins import Cell
from nfvportal.portal.accounts.access import Role, has_role
from nfvportal.portal.web.pages.tables import Badge, time_html

SHOWN_MAX: Final = 200
_TITLES: Final = (
    "Time",
    "Signature",
    "Severity",
    "Action",
    "Protocol",
    "Source",
    "Destination",
    "NF",
    "Server",
)


def alerts_part(request: HttpRequest, chain: Chain) -> HttpResponse:
    """List the latest alerts of the chain's network functions."""
    overridable = _nfs_with_rules(chain) if has_role(request.user, Role.OPERATOR) else set()
    alerts = map(alert_data, alert_list(chain).order_by("-id")[:SHOWN_MAX])
    rows = [
        (time_html(each["at_s"]), *_details(each, overridable), each["nf"], each["device"]) for each in alerts
    ]
    empty = "No alerts. NFs such as ids and Suricata report their matches here."
    table = plain_table("alert-rows", "NF alerts", _TITLES, rows, empty)
    return HttpResponse(str(table))


def _nfs_with_rules(chain: Chain) -> set[str]:
    types = {each.slug for each in types_of(chain.definition) if has_rule_parameters(each)}
    return {nf["name"] for nf in chain.definition["nfs"] if nf["type"] in types}


def _details(alert: AlertData, overridable: set[str]) -> tuple[object, ...]:
    if count := alert["suppressed_count"]:
        return f"{count:,} more alert{pluralize(count)} suppressed by the rate limit", *[None] * 5
    signature: list[object] = [alert["signature"], f"({alert['rule_id']})" if alert["rule_id"] else ""]
    if alert["nf"].partition(".")[0] in overridable:
        query = urlencode({"sid": alert["rule_id"], "chain": alert["chain"], "note": alert["signature"]})
        signature.append(Cell("Override", url=f"{reverse('chain-override-add')}?{query}"))
    flows: list[Json] = [*alert["subflows"]] if len(alert["subflows"]) > 1 else [alert]
    return (
        signature,
        alert["severity"],
        Badge("failed", "blocked") if alert["is_blocked"] else Badge("warning", "not blocked"),
        alert["proto"],
        *(
            lines_html(_endpoint(flow[end], flow.get(f"{end}_port")) for flow in flows)
            for end in ("src", "dst")
        ),
    )


def _endpoint(address: str, port: int | None) -> str:
    if port is None:
        return address
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"

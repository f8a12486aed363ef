"""The settings of a site pair, on the tab WAN."""

from typing import Final

from django.http import HttpRequest

from apps.wan.bonding.portal.selectors import bonding_hints
from apps.wan.diagnostics.portal.selectors import findings_of
from apps.wan.events import ProxyData
from apps.wan.gateway.portal.specs import link_counts, probe_interval_ms
from apps.wan.pairs.portal.faults import proxy_warnings
from apps.wan.pairs.portal.models import PAIR_SETTINGS, SitePair
from apps.wan.pairs.portal.pair_choice import edit_action, kernel_lacks
from apps.wan.pairs.portal.selectors import map_get, proxy_data, subflow_list
from apps.wan.qos.settings import STEERING
from apps.wan.shared.portal.columns import setting_rows
from apps.wan.uplinks.settings import UPLINKS
from nfvportal.plugins import SiteBlock
from nfvportal.portal.web.pages.tables import Button, cell_html

# The page has its own words for these, or shows them on the tab Traffic.
EXPLAINED: Final = {
    "has_tcp_proxy",
    "has_disjoint_paths",
    "probe_interval_ms",
    "probe_multiplier",
    "hold_base_s",
    "hold_max_s",
    *STEERING,
}


def settings_block(request: HttpRequest, pair: SitePair) -> SiteBlock:
    """Return the settings with their effect, and the switches of the TCP proxy and of disjoint paths."""
    counts = link_counts({pair.gateway_a_id, pair.gateway_b_id})
    interval_ms = probe_interval_ms(pair.probe_interval_ms, max(counts.values(), default=0))
    lacks, back = kernel_lacks(pair), f"{request.get_full_path()}#settings"
    parts = {"Edit failover": "failover", "Edit bonding": "bonding", "Edit site pair": ""}
    context = {
        "pair": pair,
        "actions": [
            each for text, part in parts.items() for each in edit_action(request, pair, text, part, back)
        ],
        "interval_ms": interval_ms,
        "detection_ms": interval_ms * pair.probe_multiplier,
        "rows": setting_rows(pair, (each for each in PAIR_SETTINGS.values() if each.name not in EXPLAINED)),
        "measuring": setting_rows(pair.branch, UPLINKS.values()),
        "bonding_hints": bonding_hints(pair),
        "proxy_state": _proxy_state(proxy_data(pair)),
        "proxy_switch": _switch(pair, "has_tcp_proxy", "TCP proxy"),
        "proxy_warnings": lacks.get("tcp_proxy") or proxy_warnings(pair, findings_of([pair])),
        "disjoint_state": _disjoint_state(pair),
        "disjoint_switch": _switch(pair, "has_disjoint_paths", "disjoint paths"),
        "disjoint_warnings": lacks.get("disjoint_paths"),
    }
    return SiteBlock("wan/site/settings.html", context)


def _switch(pair: SitePair, field: str, name: str) -> str:
    is_on = getattr(pair, field)
    text = f"Disable {name}" if is_on else f"Enable {name}"
    return cell_html(Button(text, "PATCH", f"/api/v1/wan/site-pairs/{pair.pk}/", {field: not is_on}))


def _proxy_state(proxy: ProxyData) -> str:
    count = proxy["connection_count"]
    if not proxy["is_on"]:
        return (
            "Disabled: each plain TCP connection between the sites uses one link at a time. "
            "Internet access through the headquarters always uses the proxy."
        )
    if count is None:
        return (
            "Enabled, but the gateways do not report it as running, so new connections use one link at a time. "
            "Check each gateway's page for missing prerequisites."
        )
    return (
        f"Enabled: plain TCP uses all links. {count} active connection{'' if count == 1 else 's'}. "
        "Disabling it does not interrupt active connections."
    )


def _disjoint_state(pair: SitePair) -> str:
    if not pair.has_disjoint_paths:
        return "Disabled: MPTCP subflows from one address share a link."
    epoch = map_get(pair)
    flows = subflow_list(pair, epoch.mapping if epoch else {})
    moved_count = sum(bool(flow.get("is_separated")) for flow in flows)
    activity = (
        f"{moved_count} of {len(flows)} recent subflows moved to a free link."
        if flows
        else "No recent subflows."
    )
    return f"Enabled: the subflows of an MPTCP connection use different links. {activity}"

"""A branch's Internet access and the state of its providers."""

from collections.abc import Iterator
from typing import Final

from apps.wan.events import InternetData, ProviderData
from apps.wan.internet.engine.policy import LOCAL
from apps.wan.internet.portal.specs import effective_mode, falls_back, is_internet_link, uses_mode
from apps.wan.pairs.portal.mapping import worst_state
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.uplinks.engine.provider_health import DOWN, UNKNOWN, UNVERIFIED, UP

MESSAGES: Final = {
    UP: "Replies to health checks.",
    UNVERIFIED: "No reply from {targets}, but the tunnel works. Set targets that reply to ping.",
    UNKNOWN: "No reply yet from {targets} or the headquarters.",
    DOWN: "No reply from {targets}. Check the modem and the provider.",
}
NO_ROUTE: Final = "The interface is down, or has no IPv4 address or router."


def provider_data(row: WanLink) -> ProviderData | None:
    """Return the state of a link's provider; ``None`` unless the link serves local break-out or its fallback."""
    if not is_internet_link(row.link) or not (uses_mode(row.pair, LOCAL) or falls_back(row.pair)):
        return None
    report = row.provider_report
    state = report.get("state", UNKNOWN)
    message = MESSAGES[state].format(targets=", ".join(row.pair.effective_targets))
    if not report.get("has_route"):
        message = (
            NO_ROUTE if report else "Not reported. The gateway is offline, or its agent needs an update."
        )
    elif mtu_bytes := report.get("mtu_bytes"):
        message += f" Its path MTU is {mtu_bytes} bytes; break-out is limited to that."
    impairment = (report.get("impairment") or "") if state != DOWN else ""
    if impairment:
        message += f" It is {impairment}, so new connections prefer another provider."
    return {
        "link": row.link.name,
        "provider": row.link.provider,
        "state": state,
        "is_active": bool(report.get("is_active") or report.get("is_sharing")),
        "impairment": impairment,
        "since_s": report.get("since_s"),
        "message": message,
    }


def internet_data(pair: SitePair) -> InternetData:
    """Return the Internet access of a pair whose links are prefetched."""
    providers = [data for row in pair.links.all() if (data := provider_data(row))]
    return {"mode": effective_mode(pair), "classes": pair.internet_classes, "providers": providers}


def provider_faults(pair: SitePair) -> Iterator[tuple[WanLink, str]]:
    """Yield each link whose provider is down, with a message. A link that is down itself has its own alarm."""
    providers = {row: data for row in pair.links.all() if (data := provider_data(row))}
    active = next(
        (data["link"] for data in providers.values() if data["is_active"] and data["state"] != DOWN), ""
    )
    effect = f"Local break-out uses {active}." if active else "Local break-out has no working provider."
    for row, data in providers.items():
        state = worst_state(row.states.all())
        if data["state"] == DOWN and not (state and state.state == DOWN):
            yield row, f"{row.link.name} does not reach the Internet. {data['message']} {effect}"

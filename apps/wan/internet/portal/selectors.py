"""A branch's Internet access and the state of its providers."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from apps.wan.events import InternetData, ProviderData
from apps.wan.internet.engine.policy import LOCAL
from apps.wan.internet.portal.specs import (
    pair_access,
)
from apps.wan.pairs.portal.mapping import worst_state
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.uplinks.engine.provider_health import DOWN, UNKNOWN, UNVERIFIED, UP

MESSAGES: Final = {
    UP: "Replies to health checks.",
    UNVERIFIED: "No reply from {targets}, but the tunnel works. Set targets that reply to ping.",
    UNKNOWN: "No reply yet from {targets}. Check the line, or set targets that reply to ping.",
    DOWN: "No reply from {targets}. Check the modem and the provider.",
}
NO_ROUTE: Final = "The interface is down, or has no IPv4 address or router."


def health_message(report: Mapping[str, Any], targets: Sequence[str]) -> str:
    """Return what an uplink's ``report`` means."""
    if not report.get("has_route"):
        return NO_ROUTE if report else "The gateway has not reported it yet."
    message = MESSAGES[report["state"]].format(targets=", ".join(targets))
    if mtu_bytes := report.get("mtu_bytes"):
        message += f" Its path MTU is {mtu_bytes} bytes; break-out is limited to that."
    if report.get("impairment") and report["state"] != DOWN:
        message += f" It is {report['impairment']}, so new connections prefer another provider."
    if report.get("has_failed_ipv6"):
        message += " Its IPv6 gets no reply, so hosts use another provider's, or IPv4."
    return message


def impairment_of(report: Mapping[str, Any]) -> str:
    """Return what is wrong with an uplink that is not down; may be empty."""
    found: str = report.get("impairment") or "no IPv6" * bool(report.get("has_failed_ipv6"))
    return found if report.get("state") != DOWN else ""


def provider_data(row: WanLink) -> ProviderData | None:
    """Return the state of a link's uplink; ``None`` unless that serves local break-out or its fallback."""
    access = pair_access(row.pair)
    if row.uplink is None or row.is_spare or not (access.uses(LOCAL) or access.falls_back):
        return None
    report = row.uplink.report
    state = report.get("state", UNKNOWN)
    return {
        "link": row.link.name,
        "provider": row.link.provider,
        "state": state,
        "is_active": bool(report.get("is_active") or report.get("is_sharing")),
        "impairment": impairment_of(report),
        "since_s": report.get("since_s"),
        "message": health_message(report, access.settings.targets_of(4)),
    }


def internet_data(pair: SitePair) -> InternetData:
    """Return the Internet access of a pair whose links are prefetched."""
    providers = [data for row in pair.links.all() if (data := provider_data(row))]
    return {"mode": pair_access(pair).mode, "classes": pair.branch.internet_classes, "providers": providers}


def provider_faults(pair: SitePair) -> Iterator[tuple[WanLink, str, float]]:
    """Yield each link whose provider is down, with a message and a time. One that is down itself has its own alarm."""
    providers = {row: data for row in pair.links.all() if (data := provider_data(row))}
    active = next(
        (data["link"] for data in providers.values() if data["is_active"] and data["state"] != DOWN), ""
    )
    effect = f"Local break-out uses {active}." if active else "Local break-out has no working provider."
    for row, data in providers.items():
        state = worst_state(row.states.all())
        if data["state"] == DOWN and not (state and state.state == DOWN):
            yield (
                row,
                f"{row.link.name} does not reach the Internet. {data['message']} {effect}",
                data["since_s"] or 0,
            )

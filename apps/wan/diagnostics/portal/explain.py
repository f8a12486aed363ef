"""The gateway's stages of "Explain a packet": class, reservation, Internet access, TCP proxy, link and queue."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from django.urls import reverse

from apps.wan.bonding.engine.flow_links import REASONS
from apps.wan.internet.engine.policy import FALLBACK, HEADQUARTERS, LOCAL
from apps.wan.pairs.portal.models import SitePair
from apps.wan.qos.engine.traffic_classes import OTHER
from apps.wan.reservations.portal.models import Reservation
from nfvportal.common.checks import list_of, object_of, text_of, whole_of
from nfvportal.datapath.linux.nft_interpreter import OWN_TABLES
from nfvportal.plugins import Explanation, Step
from nfvportal.portal.overview.site_tabs import tab_url

ROLE: Final = "wan.gateway"
_MODES: Final = {
    LOCAL: "Internet traffic breaks out locally.",
    FALLBACK: "Internet traffic breaks out locally, because no headquarters is reachable.",
    HEADQUARTERS: "Internet traffic goes through the headquarters.",
}
Facts = Mapping[str, Any]


def steps(known: Explanation) -> list[Step]:
    """Add the steps that the facts of ``Gateway.explain`` give rise to."""
    facts, found = known.facts.get(ROLE, {}), list(known.steps)
    if facts.get("is_standby"):
        message = "This gateway is the standby. It has no tunnels, and hosts send to the active one."
        found.append(Step("arrival", "standby", known.device.name, message, position=-1))
    if network := _name(facts, "same_network"):
        message = (
            f"Both ends are in or behind the network {network}, so the packet is delivered without the gateway. "
            "The following steps apply only if its sender hands it to the gateway."
        )
        found.append(Step("arrival", "network", network, message, "depends", position=-1))
    if rule := text_of("zone_rule", facts.get("zone_rule", ""), 300):
        found = [
            replace(step, message=f"{step.message} The rule is “{rule}”.")
            if ": zone rule " in step.message
            else step
            for step in found
        ]
    if "proxy" in facts:
        found = [step for step in found if step.kind != "proxy"]
        return [*found, *_proxy_steps(known, object_of("proxy", facts["proxy"]))]
    if pair := _name(facts, "proxy_peer"):
        found.append(_peer_proxy_step(known, pair))
    return [*found, *_classification(known, facts), *_steering(known, facts)]


def _classification(known: Explanation, facts: Facts) -> Iterator[Step]:
    """The kernel selects the queue after routing, but the class depends only on the packet."""
    # Before the route, or before the drop that takes its place.
    at = known.position_of("route") - 0.5
    reservation = _reservation_of(known, facts)
    if reservation is not None:
        message = f"Matches the bandwidth reservation {reservation.name}."
        url = _pair_url(known, reservation.pair.name)
        yield Step("classification", "reservation", reservation.name, message, url=url, position=at)
    if "queue" not in facts:
        return
    queue = object_of("queue", facts["queue"])
    name, link, url = _name(queue, "class"), _name(queue, "link"), _pair_url(known, _name(queue, "pair"))
    if name:
        yield Step(
            "classification", "class", name, f"Belongs to the traffic class {name}.", url=url, position=at
        )
    owner = f"class {name}" if name else "its reservation"
    line = f"link {link}" if queue.get("pair") else f"uplink {link}"
    message = f"Waits in the queue of {owner} on {line} (tc class {_name(queue, 'id')})."
    subject = name or (reservation.name if reservation else "")
    yield Step("queueing", "queue", subject, message, url=url, position=len(known.trace.events))


def _steering(known: Explanation, facts: Facts) -> Iterator[Step]:
    trace, at = known.trace, known.position_of("route")
    if mode := _name(facts, "internet_mode"):
        yield Step("steering", "internet", mode, _MODES[mode], position=at - 0.25)
    if peer := _name(facts, "closed_ipsec_peer"):
        message = (
            f"Belongs to the IPsec peer {peer}, but no tunnel carries it now. It is never sent unencrypted."
        )
        url = tab_url(known.device.site_id, "wan", "ipsec-peers")
        yield Step("steering", "peer", peer, message, url=url, position=at - 0.25)
    if trace.verdict != "forwarded":
        return
    if branch := _name(facts, "direct_peer"):
        message = f"Crosses the direct tunnel to {branch}, and does not pass the headquarters."
        url = tab_url(known.device.site_id, "wan", "direct-tunnels")
        yield Step("steering", "link", branch, message, url=url, position=at)
        return
    if peer := _name(facts, "ipsec_peer"):
        message = f"Is encrypted, and sent to the IPsec peer {peer}."
        url = tab_url(known.device.site_id, "wan", "ipsec-peers")
        yield Step("steering", "peer", peer, message, url=url, position=at)
    if "link" not in facts:
        if uplink := _name(facts, "uplink"):
            url = tab_url(known.device.site_id, "wan", "uplinks")
            yield Step("steering", "uplink", uplink, f"Leaves by the uplink {uplink}.", url=url, position=at)
        return
    link = object_of("link", facts["link"])
    name, pair = _name(link, "name"), _name(link, "pair")
    message = (
        f"Leaves by the provider of link {name}, outside the tunnel."
        if link.get("is_break_out")
        else f"Crosses link {name} of site pair {pair}."
    )
    if reason := REASONS.get(_name(facts, "link_choice")):
        message += f" {reason}"
    yield Step("steering", "link", name, message, url=_pair_url(known, pair), position=at)
    if copy := trace.last("copy"):
        message = f"A copy goes over a second link, to {copy.value}."
        yield Step("steering", "copy", copy.value, message, position=known.position_of("copy"))


def _peer_proxy_step(known: Explanation, pair: str) -> Step:
    """The trace is that of a forwarded packet, so an operator's forward rule that drops it may not apply."""
    is_skipped = any(
        (each.kind, each.hook) == ("drop", "forward") and not each.table.startswith(OWN_TABLES)
        for each in known.trace.events
    )
    message = (
        "If the other site's TCP proxy takes this connection, it passes your output chains here instead of your "
        "forward chains. The following steps show the path without the proxy."
    )
    verdict = "depends" if is_skipped else "pass"
    return Step("steering", "proxy", pair, message, verdict, _pair_url(known, pair), position=-1)


def _proxy_steps(known: Explanation, proxy: Facts) -> Iterator[Step]:
    pair, at, end = _name(proxy, "pair"), known.position_of("tproxy"), len(known.trace.events)
    url, is_taken = _pair_url(known, pair), known.trace.verdict == "proxied"
    if proxy.get("has_classes") and is_taken:
        message = f"Proxied connections belong to the traffic class {OTHER}."
        yield Step("classification", "class", OTHER, message, url=url, position=at)
    message = (
        "The TCP proxy takes the connection. It passes the input chains, and skips your own forward chains."
    )
    yield Step("steering", "proxy", pair, message, url=url, position=at)
    for link in list_of("proxy.links", proxy.get("links"), 0, 256) if is_taken else ():
        message = f"Uses link {link} while it works."
        yield Step("steering", "link", text_of("proxy.links", link, 64), message, url=url, position=end)


def _reservation_of(known: Explanation, facts: Facts) -> Reservation | None:
    if "reservation" not in facts:
        return None
    number = whole_of("reservation", facts["reservation"], 1, 2**63 - 1)
    rows = Reservation.objects.filter(pk=number, pair__in=_pairs_at(known))
    return rows.select_related("pair").first()


def _pairs_at(known: Explanation) -> Any:
    """A device may name only the site pairs of its own site."""
    site = known.device.site_id
    return SitePair.objects.filter(gateway_a__site=site) | SitePair.objects.filter(gateway_b__site=site)


def _pair_url(known: Explanation, name: str) -> str:
    return reverse("wan-pair", args=[name]) if _pairs_at(known).filter(name=name).exists() else ""


def _name(facts: Facts, key: str) -> str:
    return text_of(key, facts.get(key, ""), 64)

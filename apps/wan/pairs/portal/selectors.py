"""Reads of ``wan``: rows to the shapes of ``apps/wan/events.py``."""

from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from ipaddress import ip_address, ip_interface, ip_network
from operator import itemgetter
from typing import Any, cast

from django.contrib.auth.models import AbstractBaseUser, AnonymousUser
from django.db import connection
from django.db.models import OuterRef, Prefetch, Q, QuerySet, Subquery
from django.http import Http404
from django.utils import timezone

from apps.wan.events import (
    AgentData,
    ClassData,
    DrillData,
    FailoverData,
    GoodputPoint,
    LinkData,
    LinkStateName,
    MapData,
    MeteringData,
    PairData,
    PairEnd,
    PairLink,
    PairParts,
    PairSnapshot,
    ProxyData,
    SubflowData,
    TunnelData,
)
from apps.wan.gateway.portal.specs import GATEWAY_ROWS
from apps.wan.internet.portal.selectors import internet_data
from apps.wan.pairs.engine.pair_verdict import ToldLink, pair_verdict
from apps.wan.pairs.engine.probe_pace import idle_detection_s, probing_gb
from apps.wan.pairs.portal.link_badges import high_loss_ratio
from apps.wan.pairs.portal.mapping import at_work, home_of, idle_s_of, merged_direction, worst_state
from apps.wan.pairs.portal.models import (
    ClassRates,
    Drill,
    DrillState,
    FailoverEvent,
    FormerLink,
    HostSubflows,
    LinkLatest,
    MapEpoch,
    ProxyUse,
    SitePair,
    SubflowLink,
    VirtualSubnet,
    WanLink,
)
from apps.wan.qos.engine.traffic_classes import CLASSES, VOICE
from nfvportal.portal.accounts.access import within_sites
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device, Link

FAILOVERS_SHOWN, DRILLS_SHOWN = 20, 12
# So far may the clocks and timers of gateways be from ours.
DRILL_SLACK = timedelta(seconds=2)
GOODPUT_WINDOW = timedelta(minutes=5)
FRESH = timedelta(seconds=150)  # one summary may be late
SAMPLE_FRESH = timedelta(seconds=15)
CLASSES_FRESH = timedelta(seconds=15)  # they are told every five
# How flows begin that no host counted.
ARRIVALS = "arrivals:"
SUBFLOW_FRESH = timedelta(seconds=25)  # an active subflow is reported every 10 s
SUBFLOWS_SHOWN = 200
PROXY_FRESH = timedelta(seconds=30)  # it tells at least every ten


def wan_link_list() -> QuerySet[WanLink]:
    """Return all WAN links with what their data needs."""
    return WanLink.objects.select_related("link", "pair__settings", "uplink", "latest").prefetch_related(
        "states", "tunnel_ends"
    )


def link_data(row: WanLink, faults: dict[str, str]) -> LinkData:
    """Return a link with its state and newest measurement."""
    latest: LinkLatest | None = getattr(row, "latest", None)
    data = link_state_data(row)
    data.update(
        {
            "provider": row.link.provider,
            "capacity_bps": row.link.capacity_bps,
            "is_spare": row.is_spare,
            "measured_down_bps": row.measured_down_bps if row.pair.branch.measures_rates else None,
            "measured_up_bps": row.measured_up_bps if row.pair.branch.measures_rates else None,
            "delay_ms": row.link.delay_ms,
            "metering": _metering_data(row.link),
            "drain": row.drain,
            "fault": faults.get(row.link.name, ""),
            "at_s": latest.at.timestamp() if latest else None,
            "goodput_bps": busier_bps(latest.rx_bps, latest.tx_bps) if latest else None,
            "interval_s": latest.interval_s if latest else None,
            "rx_bps": latest.rx_bps if latest else None,
            "tx_bps": latest.tx_bps if latest else None,
            "rtt_ms": latest.rtt_ms if latest else None,
            "jitter_ms": latest.jitter_ms if latest else None,
            "loss_ratio": latest.loss_ratio if latest else None,
            "high_loss_ratio": high_loss_ratio(latest.mean_loss_ratio) if latest else None,
        }
    )
    return data


def link_state_data(row: WanLink) -> LinkData:
    """Return what an event says when a link's state changed."""
    state = worst_state(row.states.all())
    name = cast(LinkStateName, state.state if state else "unknown")
    failed = sorted((each for each in row.states.all() if each.state == "down"), key=lambda each: each.since)
    return {
        "name": row.link.name,
        "state": name,
        "direction": merged_direction(
            {str(each.device_id): {"direction": each.direction} for each in failed}
        ),
        "since_s": state.since.timestamp() if state else None,
        "mtu_bytes": min((each.mtu_bytes for each in row.states.all() if each.mtu_bytes), default=None),
        "tunnel": _tunnel_data(row, name),
    }


def _tunnel_data(row: WanLink, state: str) -> TunnelData | None:
    if row.link.tunnel_port is None or row.link.is_trusted:
        return None
    ends = {end.device_id: end for end in row.tunnel_ends.all()}
    headquarters = ends.get(row.pair.gateway_b_id)
    moments = [end.handshake_at.timestamp() for end in ends.values() if end.handshake_at]
    return {
        # A handshake counts for three minutes, so the probes know of a failure sooner.
        "is_up": len(ends) == 2 and all(end.is_up for end in ends.values()) and state != "down",
        "endpoint": headquarters.endpoint if headquarters else "",
        "handshake_at_s": max(moments, default=None),
    }


def _metering_data(link: Link) -> MeteringData | None:
    interval_s = idle_s_of(link)
    if link.monthly_gb is None or interval_s is None:
        return None
    return {
        "monthly_gb": link.monthly_gb,
        "probing_gb": round(probing_gb(interval_s, is_tunnelled=link.tunnel_port is not None), 2),
        "probe_interval_s": interval_s,
        "detection_s": idle_detection_s(interval_s),
    }


def busier_bps(rx_bps: float | None, tx_bps: float | None) -> float | None:
    """Return the rate of the busier direction; ``None`` when there are no readings yet."""
    rates = [rate for rate in (rx_bps, tx_bps) if rate is not None]
    return max(rates) if rates else None


def failover_list() -> QuerySet[FailoverEvent]:
    """Return failovers, newest first."""
    return FailoverEvent.objects.select_related("wan_link__link", "wan_link__pair")


def failover_data(row: FailoverEvent) -> FailoverData:
    """Return a failover as plain data."""
    return {
        "id": row.pk,
        "link": row.wan_link.link.name,
        "direction": row.direction,
        "fault_at_s": row.fault_at.timestamp() if row.fault_at else None,
        "last_heard_at_s": row.last_heard_at.timestamp(),
        "detected_at_s": row.detected_at.timestamp(),
        "acted_at_s": row.acted_at.timestamp(),
        "detection_ms": row.detection_ms,
        "action_ms": row.action_ms,
        "transport_ms": row.transport_ms,
        "lost_ms": row.lost_ms,
        "stall_ms": row.stall_ms,
        "counted_by": row.counted_by,
        "is_test": row.is_drill,
        "moves": row.moves,
        "reported_by": sorted(row.reports),
        "restored_at_s": row.restored_at.timestamp() if row.restored_at else None,
    }


def drill_list(pair: SitePair) -> list[DrillData]:
    """Return the drills of a pair that are ahead, and the last ones."""
    rows = Drill.objects.filter(wan_link__pair=pair).select_related("wan_link__link")
    return [drill_data(row) for row in rows[:DRILLS_SHOWN]]


def drill_data(row: Drill) -> DrillData:
    """Return a drill as plain data."""
    return {
        "id": row.pk,
        "link": row.wan_link.link.name,
        "starts_at_s": row.starts_at.timestamp(),
        "duration_s": row.duration_s,
        "state": row.state,
        "message": row.words,
        "actor": row.actor,
    }


def is_drilled(row: WanLink, at: datetime, *, is_returning: bool = False) -> bool:
    """Whether a link was cut on purpose at a moment, or with ``is_returning`` in its hold-down after that."""
    begun = row.drills.filter(
        state__in=(DrillState.RUNNING, DrillState.OVER), starts_at__lte=at + DRILL_SLACK
    )
    drill, hold = begun.first(), timedelta(seconds=row.pair.hold_max_s + 10 if is_returning else 0)
    return drill is not None and at <= drill.ends_at + DRILL_SLACK + hold


def _with_standbys(gateway_ids: object) -> Q:
    return Q(pk__in=gateway_ids) | Q(stands_by__gateway__in=gateway_ids)


def site_addresses(gateway: Device) -> list[str]:
    """Return the addresses by which hosts and other sites seem to know a gateway, as ``Standby`` has them."""
    pairs = SitePair.objects.filter(gateway_b=gateway).values_list("remote_prefixes", flat=True)
    prefixes = {prefix for each in pairs for prefix in each if not prefix.endswith("/0")}
    prefixes.update(VirtualSubnet.objects.filter(pair__gateway_a=gateway).values_list("prefix", flat=True))
    # A branch's end of a WireGuard tunnel may be anywhere.
    is_fixed = Q(tunnel_port=None) | Q(is_trusted=True)
    links = Link.objects.filter(Q(wan__pair__gateway_b=gateway) | Q(is_fixed, wan__pair__gateway_a=gateway))
    ends = {end for both in links.values_list("a", "b") for end in both}
    found: dict[tuple[bool, int, str, str], str] = {}
    for interface in gateway.interfaces.all():
        for address in map(ip_interface, interface.addresses):
            if interface.pk in ends or any(address.ip in ip_network(prefix) for prefix in prefixes):
                place = interface.pk in ends, address.version, interface.name, str(address.network)
                found.setdefault(place, f"{interface.name}={address}")
    if not prefixes and (network := gateway.lan_networks.first()):
        found[False, 4, network.device, ""] = f"{network.device}={network.address}"
    return [found[place] for place in sorted(found)]


def map_get(pair: SitePair | None = None) -> MapEpoch | None:
    """Return the newest map, of one pair or of any."""
    epochs = MapEpoch.objects.filter(pair=pair) if pair else MapEpoch.objects.all()
    return epochs.order_by("-number").first()


def map_data(epoch: MapEpoch) -> MapData:
    """Return a map as plain data."""
    return {
        "number": epoch.number,
        "mapping": epoch.mapping,
        "reason": epoch.reason,
        "actor": epoch.actor,
        "at_s": epoch.created_at.timestamp(),
    }


def subflow_list(pair: SitePair, mapping: Mapping[str, str]) -> list[SubflowData]:
    """Return the live subflows of a pair's branch, with the link that the map gives each.

    Hosts number their subflows by what they were told; which virtual subnet one is in, its address says.
    With disjoint paths the address does not determine the link, so the gateway's reports take precedence.
    """
    subnets = {ip_network(row.prefix): row.index for row in pair.subnets.all()}
    flows: list[SubflowData] = []
    for row in HostSubflows.objects.filter(device__site=pair.gateway_a.site_id).order_by("device__name"):
        for flow in row.flows:
            address = ip_address(flow["local"].rpartition(":")[0])
            index = next((index for network, index in subnets.items() if address in network), None)
            if index is not None:
                told = {**flow, "index": index, "link": mapping.get(str(index), "")}
                flows.append(cast("SubflowData", told))  # rows of a JSON column have no type
    if not pair.has_disjoint_paths:
        return flows
    return list({(flow["local"], flow["remote"]): flow for flow in (*flows, *_forwarded(pair))}.values())


def _forwarded(pair: SitePair) -> list[SubflowData]:
    """Return the subflows that the branch gateway forwarded recently."""
    recent = SubflowLink.objects.filter(pair=pair, at__gt=timezone.now() - SUBFLOW_FRESH)
    newest = recent.select_related("wan_link__link").order_by("-at")[:SUBFLOWS_SHOWN]
    return [
        {
            "token": None,
            "local": f"{row.local}:{row.local_port}",
            "remote": f"{row.remote}:{row.remote_port}",
            "index": None,
            "link": row.wan_link.link.name,
            "rtt_ms": None,
            "is_separated": row.is_separated,
            "until_s": (row.at + SUBFLOW_FRESH).timestamp(),
        }
        for row in sorted(newest, key=lambda row: row.pk)
    ]


def active_faults() -> dict[str, str]:
    """Return link name -> kind of the fault that the lab has on it, by the newest events."""
    newest: dict[str, str] = {}
    recent = Event.objects.filter(type__in=("lab.fault_started", "lab.fault_cleared")).order_by("-at", "-id")
    for event in recent[:200]:
        kind = str(event.data.get("kind", "fault")) if event.type == "lab.fault_started" else ""
        newest.setdefault(event.subject, kind)
    return {link: kind for link, kind in newest.items() if kind}


def agent_data(device: Device) -> AgentData:
    """Return the agent of a device as plain data."""
    return {
        "device": device.name,
        "status": device.status,
        "last_seen_s": device.last_seen_at.timestamp() if device.last_seen_at else None,
    }


def pairs_of(user: AbstractBaseUser | AnonymousUser | None) -> QuerySet[SitePair]:
    """Return the site pairs that a user may see: those with a gateway in their sites."""
    return within_sites(SitePair.objects.all(), user, "gateway_a__site", "gateway_b__site")


def links_of_user(user: AbstractBaseUser | AnonymousUser | None) -> QuerySet[WanLink]:
    """Return the links of the site pairs that a user may see."""
    return within_sites(WanLink.objects.all(), user, "pair__gateway_a__site", "pair__gateway_b__site")


def former_links_of(user: AbstractBaseUser | AnonymousUser) -> QuerySet[FormerLink]:
    """Return the links that left such site pairs, the last one first."""
    return within_sites(FormerLink.objects.all(), user, "site", "headquarters")


def pair_list() -> QuerySet[SitePair]:
    """Return site pairs with what their line in the list needs; four queries, whatever their number."""
    newest = MapEpoch.objects.filter(pair=OuterRef("pk")).order_by("-number")
    return (
        SitePair.objects.select_related(*GATEWAY_ROWS, "proxy_use")  # type: ignore[no-redef]  # the model declares it for all who read these rows
        .prefetch_related(Prefetch("links", wan_link_list()))
        .annotate(riding=Subquery(newest.values("mapping")[:1]))
    )


def pair_data(row: SitePair) -> PairData:
    """Return a pair of ``pair_list`` in one line."""
    gateways = {gateway.pk: at_work(gateway).name for gateway in (row.gateway_a, row.gateway_b)}
    links = [_told_link(link, gateways) for link in row.links.all()]
    riding = set((row.riding or {}).values())
    verdict = pair_verdict(
        (gateways[row.gateway_a_id], gateways[row.gateway_b_id]), row.probe_port, links, riding
    )
    return {
        "name": row.name,
        "a": _end_data(row.gateway_a),
        "b": _end_data(row.gateway_b),
        "state": verdict.state,
        "message": verdict.words,
        "since_s": verdict.since_s,
        "links": [_pair_link(link) for link in row.links.all()],
    }


def _told_link(row: WanLink, gateways: Mapping[int, str]) -> ToldLink:
    state = link_state_data(row)
    told = {
        gateways[each.device_id]: (each.state, each.direction)
        for each in row.states.all()
        if each.device_id in gateways
    }
    return ToldLink(
        state["name"], state["state"], state["since_s"], told, bool(row.drain), row.link.tunnel_port
    )


def _end_data(gateway: Device) -> PairEnd:
    return {"site": gateway.site.name, "site_title": gateway.site.title, "gateway": at_work(gateway).name}


def _pair_link(row: WanLink) -> PairLink:
    state, latest = link_state_data(row), getattr(row, "latest", None)
    return {
        "name": state["name"],
        "state": state["state"],
        "is_drained": bool(row.drain),
        "since_s": state["since_s"],
        "capacity_bps": row.link.capacity_bps,
        "at_s": latest.at.timestamp() if latest else None,
        "goodput_bps": busier_bps(latest.rx_bps, latest.tx_bps) if latest else None,
    }


def pair_snapshot(user: AbstractBaseUser | AnonymousUser, topic: str) -> dict[str, Any]:
    """Return what the topic of one pair starts with. The same queries, whatever the number of links.

    Raises:
        Http404: there is no such pair.
    """
    name = topic.partition(":")[2]
    pair = pair_list().filter(name=name, pk__in=pairs_of(user)).first()
    if pair is None:
        raise Http404(f"there is no site pair {name}")
    epoch = map_get(pair)
    is_part = Q(roles__contains=["wan.host"], site__in=(pair.gateway_a.site_id, pair.gateway_b.site_id))
    agents = Device.objects.filter(is_part | _with_standbys((pair.gateway_a_id, pair.gateway_b_id)))
    failovers = failover_list().filter(wan_link__pair=pair)[:FAILOVERS_SHOWN]
    snapshot: PairSnapshot = {
        **pair_parts(pair),
        "map": map_data(epoch) if epoch else None,
        "subflows": subflow_list(pair, epoch.mapping if epoch else {}),
        "failovers": [failover_data(row) for row in failovers],
        "agents": [agent_data(device) for device in agents.order_by("name")],
        "goodput": goodput_list(pair),
        "drills": drill_list(pair),
    }
    return dict(snapshot)


def pair_parts(pair: SitePair) -> PairParts:
    """Return a pair of ``pair_list`` with its links and virtual subnets."""
    faults, subnets = active_faults(), list(pair.subnets.select_related("home__link"))
    links = list(pair.links.all())
    home = home_of(subnets, links) if links else {}
    return {
        "pair": pair_data(pair),
        "links": [link_data(row, faults) for row in links],
        "virtual_subnets": [
            {
                "index": row.index,
                "prefix": row.prefix,
                "is_default": row.is_default,
                "home": home.get(row.index, ""),
            }
            for row in subnets
        ],
        "has_disjoint_paths": pair.has_disjoint_paths,
        "proxy": proxy_data(pair),
        "internet": internet_data(pair),
        "classes": class_list(pair),
    }


def class_list(pair: SitePair) -> list[ClassData]:
    """Return the classes of traffic of a pair of ``pair_list`` with what each sends over each link. One query."""
    gateways = (pair.gateway_a_id, pair.gateway_b_id)
    fresh = ClassRates.objects.filter(device__in=gateways, at__gt=timezone.now() - CLASSES_FRESH)
    told = {
        (row.device_id, rate["link"], rate["name"]): rate
        for row in fresh
        for rate in row.rates
        if rate["pair"] == pair.name
    }
    names = [row.link.name for row in pair.links.all()]
    return [
        {
            "name": each.name,
            "description": each.words,
            "match": [*pair.branch.matches_of(each.name), *each.match],
            "is_on": each.name in pair.branch.traffic_classes,
            "copies": pair.call_copies if each.name == VOICE else "never",
            "dropped_count": sum(rate["dropped_count"] for key, rate in told.items() if key[2] == each.name),
            "links": [
                {
                    "link": name,
                    "is_avoided": name in pair.avoids_of(each.name),
                    "shortfall": pair.shortfalls.get(f"{each.name}={name}", ""),
                    "from_branch_bps": told.get((gateways[0], name, each.name), {}).get("tx_bps"),
                    "to_branch_bps": told.get((gateways[1], name, each.name), {}).get("tx_bps"),
                }
                for name in names
            ],
        }
        for each in CLASSES
    ]


def proxy_data(pair: SitePair) -> ProxyData:
    """Return what the TCP proxy of a pair carries."""
    use: ProxyUse | None = getattr(pair, "proxy_use", None)
    is_told = pair.has_tcp_proxy and use is not None and use.at > timezone.now() - PROXY_FRESH
    return {
        "is_on": pair.has_tcp_proxy,
        "connection_count": use.connection_count if use and is_told else None,
    }


def goodput_list(pair: SitePair | None = None) -> list[GoodputPoint]:
    """Return the last minutes of goodput of one pair or of all, a point per link and second."""
    points = goodput_by_second(timezone.now() - GOODPUT_WINDOW, pair.pk if pair else None)
    if pair:
        summarised = _goodput_by_minute(pair)
        # The minute in which a gateway started has fast samples from then on, and nothing before.
        for name, minute_s in sorted({(name, second // 60 * 60) for name, second, _ in points}, reverse=True):
            if (name, minute_s - 1) not in summarised:
                for second in range(60):
                    summarised.pop((name, minute_s + second), None)
        seconds = summarised | {(name, second): bps for name, second, bps in points}
        points = sorted(((name, second, bps) for (name, second), bps in seconds.items()), key=itemgetter(1))
    return [{"link": name, "at_s": second, "bps": round(bps)} for name, second, bps in points]


def _goodput_by_minute(pair: SitePair) -> dict[tuple[str, float], float]:
    """Return the mean of each recent summary for all seconds of its minute."""
    with connection.cursor() as cursor:
        cursor.execute(
            """
            SELECT l.name, date_part('epoch', m.minute), greatest(m.rx_bps_avg, m.tx_bps_avg)
            FROM wan_wanlink w
            JOIN inventory_link l ON l.id = w.link_id
            JOIN wan_linkminute m ON m.wan_link_id = w.id
            WHERE w.pair_id = %s AND m.minute >= date_trunc('minute', %s) AND m.is_summary AND m.rx_bps_avg IS NOT NULL
            """,
            [pair.pk, timezone.now() - GOODPUT_WINDOW],
        )
        return {(name, at_s + second): bps for name, at_s, bps in cursor.fetchall() for second in range(60)}


def goodput_by_second(since: datetime, pair_id: int | None = None) -> list[tuple[str, float, float]]:
    """Return (link name, epoch second, bit/s of the busier direction), side ``a``, of one pair or all, by time."""
    with connection.cursor() as cursor:
        cursor.execute(
            """
            SELECT l.name, extract(epoch FROM date_trunc('second', s.at))::float8 AS second,
                   avg(greatest(s.rx_bps, s.tx_bps))
            FROM wan_linksample s
            JOIN wan_wanlink w ON w.id = s.wan_link_id
            JOIN inventory_link l ON l.id = w.link_id
            JOIN wan_sitepair p ON p.id = w.pair_id AND p.gateway_a_id = s.device_id
            WHERE s.at >= %s AND s.rx_bps IS NOT NULL AND p.id = coalesce(%s, p.id)
            GROUP BY 1, 2 ORDER BY 2
            """,
            [since, pair_id],
        )
        return [(name, second, float(bps)) for name, second, bps in cursor.fetchall()]


def arrivals_of(link: str) -> str:
    """Return how the flows in ``wan_trafficbin`` begin that are what gateways received around failures of a link."""
    return f"{ARRIVALS}{link}:"


def traffic_bins(
    start: datetime, end: datetime, device_ids: Iterable[int]
) -> dict[str, list[tuple[float, int]]]:
    """Return flow -> [(bin start in epoch seconds, bytes)] of some receivers, ascending."""
    flows: dict[str, list[tuple[float, int]]] = {}
    with connection.cursor() as cursor:
        cursor.execute(
            "SELECT flow, extract(epoch FROM at)::float8, sum(bytes)::bigint FROM wan_trafficbin "
            "WHERE at >= %s AND at < %s AND device_id = ANY(%s) GROUP BY 1, 2 ORDER BY 2",
            [start, end, list(device_ids)],
        )
        for flow, at_s, size in cursor.fetchall():
            flows.setdefault(flow, []).append((at_s, size))
    return flows

"""What browsers are told after a commit, in one place: which change goes onto which topic.

What happens at one site pair goes onto the topic of that pair at once. Where the pair then stands goes onto both
topics, read anew. On the list of all pairs each link tells its goodput only now and then.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from django.db import transaction
from django.db.models import Q

from apps.wan.events import LinkGoodput, LinkMeasurement, PairChange, WanChange
from apps.wan.gateway.portal.specs import pairs_of_device
from apps.wan.pairs.portal.mapping import mapping_from_json
from apps.wan.pairs.portal.models import FailoverEvent, MapEpoch, SitePair, WanLink
from apps.wan.pairs.portal.reports import KnownLink
from apps.wan.pairs.portal.selectors import (
    active_faults,
    agent_data,
    class_list,
    drill_list,
    failover_data,
    goodput_list,
    link_state_data,
    map_data,
    map_get,
    pair_data,
    pair_list,
    pair_parts,
    proxy_data,
    subflow_list,
    wan_link_list,
)
from nfvportal.portal.inventory.bulk import defer
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.live.publish import (
    followed,
    followed_kinds,
    followed_topics,
    publish,
    publish_latest,
)

LIST_TOPIC = "wan"
PAGE_TOPIC = "wan_list"
LIST_EVERY_S = 5.0
SAMPLE_S = 0.25  # gateways measure four times a second


def topic_of(name: str) -> str:
    """Return the topic of one site pair."""
    return f"wan_pair:{name}"


def watched_pairs() -> set[str]:
    """Return the names of the site pairs whose changes have a subscriber."""
    prefix = topic_of("")
    return {topic.removeprefix(prefix) for topic in followed_topics() if topic.startswith(prefix)}


def _read_pairs(names: Collection[str]) -> set[str]:
    """Return those of some site pairs for which publishing is worthwhile. Call it after the commit."""
    topics = followed([topic_of(name) for name in names])
    return {name for name in names if topic_of(name) in topics}


class LinkChange(NamedTuple):
    """A link has changed; with the failover that this began or ended, and where the gateway moved the subnets."""

    link: KnownLink
    event: str = "link_changed"
    failover: FailoverEvent | None = None
    mapping: Mapping[str, str] | None = None


def announce_links(changes: Sequence[LinkChange]) -> None:
    """Tell that links changed."""

    def tell() -> None:
        names = _read_pairs({each.link.pair for each in changes})
        rows = wan_link_list().in_bulk([each.link.id for each in changes if each.link.pair in names])
        for link, event, failover, mapping in changes:
            if row := rows.get(link.id):
                if failover:
                    failover.wan_link = row
                _publish(row.pair, event, _link_change(row, failover, mapping))

    if changes:
        transaction.on_commit(tell, robust=True)
        _announce_states({each.link.pair_id for each in changes})


def announce_failover_facts(failover: FailoverEvent) -> None:
    """Tell what a failover cost."""
    _announce(failover.wan_link.pair, "failover_updated", {"failover": failover_data(failover)})


def announce_maps(epochs: Sequence[MapEpoch]) -> None:
    """Tell that pairs have new maps."""

    def tell() -> None:
        names = _read_pairs({epoch.pair.name for epoch in epochs})
        for epoch in (each for each in epochs if each.pair.name in names):
            subflows = subflow_list(epoch.pair, epoch.mapping)
            _publish(epoch.pair, "map_changed", {"map": map_data(epoch), "subflows": subflows})

    transaction.on_commit(tell, robust=True)
    defer(_announce_states, [epoch.pair_id for epoch in epochs])


def announce_goodput(names: Collection[str]) -> None:
    """Send the chart's history again, because gateways have delivered earlier samples."""

    def tell() -> None:
        for pair in SitePair.objects.filter(name__in=watched_pairs().intersection(names)):
            publish(topic_of(pair.name), "goodput_changed", {"goodput": goodput_list(pair)})

    if names:
        transaction.on_commit(tell, robust=True)


def announce_fault(row: WanLink) -> None:
    """Tell that the lab broke or mended a link."""
    fault = active_faults().get(row.link.name, "")
    _announce(row.pair, "fault_changed", {"link": {**link_state_data(row), "fault": fault}})


def announce_subflows(host: Device) -> None:
    """Tell that the set of a host's live subflows changed."""

    def change(pair: SitePair) -> PairChange:
        epoch = map_get(pair)
        return {"subflows": subflow_list(pair, epoch.mapping if epoch else {})}

    _announce_device(host, "subflows_changed", change)


def announce_agents(device_ids: Collection[int]) -> None:
    """Tell that the agents of gateways or hosts came or went."""
    devices = Device.objects.filter(pk__in=device_ids, roles__has_any_keys=["wan.gateway", "wan.host"])
    watched = SitePair.objects.filter(name__in=watched_pairs())
    sites = {pk for ends in watched.values_list("gateway_a__site", "gateway_b__site") for pk in ends}
    if gateways := [device for device in devices if "wan.gateway" in device.roles]:
        _announce_list()
    for device in gateways if followed([LIST_TOPIC]) else ():
        data: WanChange = {"agent": agent_data(device)}
        transaction.on_commit(partial(publish, LIST_TOPIC, "agent_changed", data))
    for device in (each for each in devices if each.site_id in sites):
        _announce_agent(device)


def _announce_agent(device: Device) -> None:
    _announce_device(device, "agent_changed", lambda pair: {"agent": agent_data(device)})


def announce_proxy(pair: SitePair) -> None:
    """Tell how many connections the TCP proxy of a pair carries."""
    _announce(pair, "proxy_changed", {"proxy": proxy_data(pair)})


def announce_drills(pair: SitePair) -> None:
    """Tell that a drill was planned, began or ended."""
    _announce(pair, "drills_changed", {"drills": drill_list(pair)})


def announce_classes(gateway_id: int, names: Collection[str]) -> None:
    """Tell what the classes of traffic of some of a gateway's pairs send, where somebody looks."""

    def tell() -> None:
        topics = followed([topic_of(name) for name in names])
        at_gateway = Q(gateway_a=gateway_id) | Q(gateway_b=gateway_id)
        for pair in pair_list().filter(at_gateway, name__in=names) if topics else ():
            if topic_of(pair.name) in topics:
                publish(topic_of(pair.name), "classes_changed", {"classes": class_list(pair)})

    transaction.on_commit(tell, robust=True)


def announce_pair(pair: SitePair) -> None:
    """Tell that somebody made or changed a site pair, its links or its virtual subnets."""
    announce_pairs([pair])


def announce_pairs(pairs: Iterable[SitePair]) -> None:
    """Do ``announce_pair`` for several pairs at once."""
    defer(_announce_edited, (pair.pk for pair in pairs))


def _announce_edited(pair_ids: list[int]) -> None:
    _announce_states(set(pair_ids), has_new_parts=True)


def _announce_list() -> None:
    """Make the open lists of site pairs fetch their page again."""
    transaction.on_commit(lambda: publish(PAGE_TOPIC, "list_changed", {}), robust=True)


def announce_removed(name: str) -> None:
    """Tell that a site pair is gone, or has another name now."""
    data = {"removed": name}
    transaction.on_commit(lambda: publish(LIST_TOPIC, "pair_removed", data), robust=True)
    transaction.on_commit(lambda: publish(topic_of(name), "pair_removed", data), robust=True)
    _announce_list()


def announce_measurements(measured: Sequence[tuple[str, int, LinkMeasurement]]) -> None:
    """Publish the newest measurements, each with its pair's name and its link's id. Losing one does no harm."""
    topics = followed_topics() if measured else set()
    for pair, link_id, measurement in measured:
        if topic_of(pair) in topics:
            publish_latest(topic_of(pair), measurement["name"], measurement)
        is_turn = is_list_turn(link_id, measurement["at_s"], measurement["interval_s"] or SAMPLE_S)
        if is_turn and LIST_TOPIC in topics:
            goodput: LinkGoodput = {
                "pair": pair,
                "link": measurement["name"],
                "at_s": measurement["at_s"],
                "goodput_bps": measurement["goodput_bps"],
            }
            publish_latest(LIST_TOPIC, measurement["name"], goodput)


def is_list_turn(link_id: int, at_s: float, interval_s: float = SAMPLE_S) -> bool:
    """Whether a link's sample is the one of ``LIST_EVERY_S`` that the list hears of; links take turns.

    >>> [at_s for at_s in (0.0, 0.25, 0.5, 3.0, 3.25, 5.0, 8.1) if is_list_turn(2, at_s)]
    [3.0, 8.1]
    """
    return (at_s + link_id) % LIST_EVERY_S < interval_s


def _link_change(
    row: WanLink, failover: FailoverEvent | None, mapping: Mapping[str, str] | None
) -> PairChange:
    change: PairChange = {"link": link_state_data(row)}
    if failover is not None:
        change["failover"] = failover_data(failover)
    # Where the gateway moved the subnets is shown at once; the portal's epoch follows.
    epoch = map_get(row.pair) if mapping else None
    if mapping and epoch and mapping_from_json(dict(mapping)) != mapping_from_json(epoch.mapping):
        moved = dict(mapping)
        change["map"] = {**map_data(epoch), "mapping": moved, "reason": f"{row.link.name} changed"}
        change["subflows"] = subflow_list(row.pair, moved)
    return change


def _announce(pair: SitePair, event: str, change: PairChange) -> None:
    transaction.on_commit(lambda: _publish(pair, event, change), robust=True)


def _publish(pair: SitePair, event: str, change: PairChange) -> None:
    publish(topic_of(pair.name), event, change)


def _announce_device(device: Device, event: str, change_of: Callable[[SitePair], PairChange]) -> None:
    """Tell a device's change on the pages of its pairs: hundreds may share a gateway, few have a reader."""

    def tell() -> None:
        pairs = {topic_of(pair.name): pair for pair in pairs_of_device(device)}
        for topic in followed(list(pairs)):
            publish(topic, event, change_of(pairs[topic]))

    transaction.on_commit(tell, robust=True)


def _announce_states(pair_ids: Collection[int], *, has_new_parts: bool = False) -> None:
    """Tell where pairs stand. Their rows are locked from reading to publishing: who reads last tells last."""

    def tell() -> None:
        if not followed_kinds() & {LIST_TOPIC, "wan_pair"} and len(pair_ids) > 1:
            return
        with transaction.atomic():
            locked = SitePair.objects.select_for_update(no_key=True).filter(pk__in=pair_ids).order_by("pk")
            names = list(locked.values_list("name", flat=True))
            topics = followed([LIST_TOPIC, *map(topic_of, names)])
            read = [name for name in names if LIST_TOPIC in topics or topic_of(name) in topics]
            for pair in pair_list().filter(name__in=read) if read else ():
                state: WanChange = {"pair": pair_data(pair)}
                if LIST_TOPIC in topics:
                    publish(LIST_TOPIC, "pair_changed", state)
                if topic_of(pair.name) in topics:
                    publish(topic_of(pair.name), "pair_changed", pair_parts(pair) if has_new_parts else state)

    if pair_ids:
        transaction.on_commit(tell, robust=True)
        _announce_list()

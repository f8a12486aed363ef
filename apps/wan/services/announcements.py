"""What browsers are told after a commit, in one place: which change goes onto which topic.

What happens at one site pair goes onto the topic of that pair at once. Where the pair then stands goes onto both
topics, read anew. On the list of all pairs each link tells its goodput only now and then.

Deprecated: while there is only one site pair, the list's topic also carries everything of that pair's topic, which is
what subscribers written for release a82d4e8 expect of it.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from django.db import transaction
from django.db.models import Q

from apps.wan.events import LinkGoodput, LinkMeasurement, PairChange, WanChange
from apps.wan.mapping import mapping_from_json
from apps.wan.models import FailoverEvent, MapEpoch, SitePair, WanLink
from apps.wan.selectors import (
    active_faults,
    agent_data,
    class_list,
    drill_list,
    failover_data,
    link_state_data,
    map_data,
    map_get,
    pair_data,
    pair_list,
    pair_parts,
    proxy_data,
    subflow_list,
)
from apps.wan.specs.gateway import pairs_of_device
from nfvportal.inventory.bulk import defer
from nfvportal.inventory.models import Device
from nfvportal.live.publish import followed, publish, publish_latest

LIST_TOPIC = "wan"
PAGE_TOPIC = "wan_list"
LIST_EVERY_S = 5.0
SAMPLE_S = 0.25  # gateways measure four times a second


def topic_of(name: str) -> str:
    """Return the topic of one site pair."""
    return f"wan_pair:{name}"


def announce_failover(row: WanLink, failover: FailoverEvent, mapping: Mapping[str, str] | None) -> None:
    """Tell that a gateway rerouted around a link, and where it moved the subnets."""
    _announce(row.pair, "failover_recorded", _link_change(row, failover, mapping))
    _announce_states([row.pair_id])


def announce_links(
    ended: Mapping[WanLink, FailoverEvent | None], mapping: Mapping[str, str] | None = None
) -> None:
    """Tell that links changed, which failover that ended for each, and where the gateway moved the subnets."""
    for row, failover in ended.items():
        _announce(row.pair, "link_changed", _link_change(row, failover, mapping))
    _announce_states({row.pair_id for row in ended})


def announce_failover_facts(failover: FailoverEvent) -> None:
    """Tell what a failover cost, or who saw it."""
    _announce(failover.wan_link.pair, "failover_updated", {"failover": failover_data(failover)})


def announce_map(epoch: MapEpoch) -> None:
    """Tell that a pair has a new map."""
    subflows = subflow_list(epoch.pair, epoch.mapping)
    _announce(epoch.pair, "map_changed", {"map": map_data(epoch), "subflows": subflows})
    defer(_announce_states, [epoch.pair_id])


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


def announce_agent(device: Device) -> None:
    """Tell that the agent of a gateway or host came or went."""
    agent = agent_data(device)
    data: WanChange = {"agent": agent}
    if "wan.gateway" in device.roles:
        transaction.on_commit(lambda: publish(LIST_TOPIC, "agent_changed", data), robust=True)
        _announce_list()
    _announce_device(device, "agent_changed", lambda pair: {"agent": agent})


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
    is_mirrored = bool(measured) and _is_mirrored()
    for pair, link_id, measurement in measured:
        publish_latest(topic_of(pair), measurement["name"], measurement)
        if is_mirrored or is_list_turn(link_id, measurement["at_s"]):
            goodput: LinkGoodput = {
                "pair": pair,
                "link": measurement["name"],
                "at_s": measurement["at_s"],
                "goodput_bps": measurement["goodput_bps"],
            }
            publish_latest(
                LIST_TOPIC, measurement["name"], {**measurement, **goodput} if is_mirrored else goodput
            )


def is_list_turn(link_id: int, at_s: float) -> bool:
    """Whether a link's sample is the one of ``LIST_EVERY_S`` that the list hears of; links take turns.

    >>> [at_s for at_s in (0.0, 0.25, 0.5, 3.0, 3.25, 5.0, 8.1) if is_list_turn(2, at_s)]
    [3.0, 8.1]
    """
    return (at_s + link_id) % LIST_EVERY_S < SAMPLE_S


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
    def tell() -> None:
        publish(topic_of(pair.name), event, change)
        if _is_mirrored():
            publish(LIST_TOPIC, event, change)

    transaction.on_commit(tell, robust=True)


def _is_mirrored() -> bool:
    """Whether the list's topic has a subscriber and must carry the events of the only site pair."""
    return bool(followed([LIST_TOPIC])) and SitePair.objects.all()[:2].count() == 1


def _announce_device(device: Device, event: str, change_of: Callable[[SitePair], PairChange]) -> None:
    """Tell a device's change on the pages of its pairs: hundreds may share a gateway, few have a reader."""

    def tell() -> None:
        pairs = {topic_of(pair.name): pair for pair in pairs_of_device(device)}
        for topic in followed(list(pairs)):
            publish(topic, event, change_of(pairs[topic]))
        if len(pairs) == 1 and _is_mirrored():
            publish(LIST_TOPIC, event, change_of(*pairs.values()))

    transaction.on_commit(tell, robust=True)


def _announce_states(pair_ids: Collection[int], *, has_new_parts: bool = False) -> None:
    """Tell where pairs stand. Their rows are locked from reading to publishing: who reads last tells last."""

    def tell() -> None:
        with transaction.atomic():
            locked = SitePair.objects.select_for_update(no_key=True).filter(pk__in=pair_ids).order_by("pk")
            names = list(locked.values_list("name", flat=True))
            topics = followed([LIST_TOPIC, *map(topic_of, names)])
            read = [name for name in names if LIST_TOPIC in topics or topic_of(name) in topics]
            for pair in pair_list().filter(name__in=read):
                state: WanChange = {"pair": pair_data(pair)}
                if LIST_TOPIC in topics:
                    has_parts = has_new_parts and _is_mirrored()
                    publish(LIST_TOPIC, "pair_changed", pair_parts(pair) if has_parts else state)
                if topic_of(pair.name) in topics:
                    publish(topic_of(pair.name), "pair_changed", pair_parts(pair) if has_new_parts else state)

    if pair_ids:
        transaction.on_commit(tell, robust=True)
        _announce_list()

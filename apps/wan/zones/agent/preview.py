"""Finds the open connections that other settings would end: by a rule, or a lost network, forward or Internet exit."""

import socket
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from functools import cache
from typing import Final

from apps.wan.formats.dns_views import VIEW_PORTS
from apps.wan.formats.lan_spec import HEADQUARTERS, MAX_ENDED, Ended, EndedConnections, Forward, LanSpec
from apps.wan.formats.pair_spec import InternetPolicy
from apps.wan.internet.engine.policy import LOCAL, OFF
from apps.wan.lan.engine.values import network_of
from apps.wan.shared.agent.marks import HEADQUARTERS_MARK
from apps.wan.shared.engine.addresses import of_version
from apps.wan.shared.engine.site_prefixes import containing, is_default_route, without
from apps.wan.zones.agent.clock import idle_rules
from apps.wan.zones.agent.host_names import look_up, server_of
from apps.wan.zones.agent.rules import Site
from apps.wan.zones.agent.verdicts import GATEWAY, LINK, End, Opened, Policy, reaches
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.conntrack import DESTINATION_NAT, TCP_ESTABLISHED, connections
from nfvportal.datapath.linux.neighbours import neighbour_macs
from nfvportal.datapath.linux.route_lookup import RouteLookup

WITHIN_S: Final = 5.0
_NAMES: Final = {1: "icmp", 6: "tcp", 17: "udp", 58: "icmp"}
# Local, broadcast, anycast and multicast, in linux/rtnetlink.h.
_OWN_ROUTES: Final = range(2, 6)


def ended_connections(site: Site, lan: LanSpec, internet: InternetPolicy | None = None) -> EndedConnections:
    """Return them by client and service, the most numerous first.

    Args:
        internet: the new policy, if Internet access changes. A connection keeps its exit, unless it is turned off.

    Raises:
        InvalidInputError: the kernel tracks no connections.
    """
    hosts = dict(site.hosts)
    for (name, _), found in look_up(server_of(site.lan), lan.host_names - hosts.keys()).items():
        hosts[name] = hosts.get(name, frozenset()).union(found)
    before = Policy(site)
    after = Policy(replace(site, lan=lan, idle=idle_rules(lan, time.time()), hosts=hosts))
    kept = {(network.device, each) for network in lan.networks for each in network.addresses}
    lost = [
        prefix
        for network in site.lan.networks
        for own, prefix in zip(network.addresses, network.prefixes, strict=True)
        if (network.device, own) not in kept
    ]
    delegated = [each.delegated_prefix for each in site.lan.networks if each.delegated]
    routed = [*(each.prefix for each in lan.routes), *(one for each in lan.networks for one in each.prefixes)]
    unrouted = [
        one
        for each in site.lan.routes
        if not containing(each.prefix, routed)
        for one in without(each.prefix, routed)
    ]

    def is_cut_off(end: End) -> bool:
        if containing(end.address, unrouted):
            return True
        if end.interface == GATEWAY or not containing(end.address, lost):
            return False
        # A network that only grows or shrinks keeps its gateway for the hosts that are still in it.
        former = {each.partition("/")[0] for network in site.lan.networks for each in network.addresses}
        return not any(
            device == end.interface
            and own.partition("/")[0] in former
            and containing(end.address, [network_of(own)])
            for device, own in kept
        )

    @cache
    def ends(opened: Opened, mode: str) -> bool:
        is_outside = not before.is_inside(opened.client.address)
        was, stays = (
            {(one.address, one.uplink) for one in each.forwards if _forwards(one, opened, is_outside)}
            for each in (site.lan, lan)
        )
        is_moved = bool(was) and not any(
            stays & {(address, uplink), (address, "")} for address, uplink in was
        )
        is_moved |= is_outside and before.is_open(opened) and not after.is_open(opened)
        is_lost = is_moved or is_cut_off(opened.client) or is_cut_off(opened.server)
        if internet and not (is_outside or opened.server.interface == GATEWAY):
            is_closed = not internet.uses(mode) or _is_off(opened, internet)
            is_closed |= internet.mode != LOCAL and bool(containing(opened.client.address, delegated))
            is_lost |= is_closed and not before.is_inside(opened.server.address)
        return (is_lost or not after.allows(opened)) and before.allows(opened)

    counts, end_s, is_late = Counter[tuple[str, str, str]](), time.monotonic() + WITHIN_S, False
    for each, mode in _open_connections(site):
        if is_late := time.monotonic() > end_s:
            break
        if ends(each, mode):
            counts[
                each.client.address, each.server.address, each.protocol + f":{each.port}" * bool(each.port)
            ] += 1
    ended = tuple(Ended(*key, count) for key, count in counts.most_common(MAX_ENDED))
    lacks_list = any(name not in site.lists for rule in lan.rules for name in rule.names("list"))
    return EndedConnections(ended, is_late or len(counts) > MAX_ENDED, lacks_list)


def _is_off(opened: Opened, internet: InternetPolicy) -> bool:
    addresses = of_version(4, (opened.client.address, opened.server.address))
    return internet.mode_of(opened.protocol, [opened.port], addresses) == OFF


def _forwards(forward: Forward, opened: Opened, is_outside: bool) -> bool:
    """Whether a connection has come through a forward, here or at the headquarters."""
    is_relayed = forward.via == HEADQUARTERS and is_outside and not opened.public_port
    is_translated = forward.first_port <= opened.public_port <= forward.last_port
    is_listed = not forward.sources or bool(containing(opened.client.address, forward.sources))
    return (is_relayed or is_translated) and is_listed and reaches(forward, opened)


def _open_connections(site: Site) -> Iterator[tuple[Opened, str]]:
    """Yield those that the gateway has not opened itself, each with the mode by which it would reach the Internet."""
    links = site.links
    tunnels = {
        (socket.IPPROTO_UDP, link.tunnel.endpoint, link.tunnel.port)
        for pair in site.pairs
        for link in pair.links
        if link.tunnel
    }
    far = [
        each
        for pair in site.pairs
        for each in (pair.remote_prefixes if pair.side == "a" else pair.branch_prefixes)
        if not is_default_route(each)
    ]
    near = [each for pair in site.pairs if pair.side == "a" for each in pair.branch_prefixes]
    near += (each for network in site.lan.networks for each in network.prefixes)
    is_tracking, macs = False, neighbour_macs()
    with RouteLookup() as routes:

        @cache
        def end_of(address: str) -> End:
            found = routes.sending(address)
            if found.kind in _OWN_ROUTES:
                return End(address, GATEWAY)
            # Other sites are routed by the source, which this lookup lacks.
            is_far = found.interface in links or (containing(address, far) and not containing(address, near))
            return End(address, LINK if is_far else found.interface, macs.get((found.interface, address), ""))

        for each in connections(family=socket.AF_UNSPEC):
            is_tracking, original, reply = True, each.original, each.reply
            if (
                each.tcp_state in (0, TCP_ESTABLISHED)
                and (original.protocol, original.source, original.source_port) not in tunnels
                and (client := end_of(original.source)).interface != GATEWAY
            ):
                protocol = _NAMES.get(original.protocol, f"ip:{original.protocol}")
                public_port = original.destination_port if each.status & DESTINATION_NAT else 0
                opened = Opened(client, end_of(reply.source), protocol, reply.source_port, public_port)
                if opened.server.interface == GATEWAY and opened.port in VIEW_PORTS:
                    opened = opened._replace(port=public_port, public_port=0)
                yield opened, HEADQUARTERS if each.mark == HEADQUARTERS_MARK else LOCAL
    if not is_tracking:
        raise InvalidInputError(
            "", "it does not track connections yet, so its first rule may end any open one"
        )

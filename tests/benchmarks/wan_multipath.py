"""What one Multipath TCP connection delivers in order while its subflows are moved between links. Pure.

A model in steps of a millisecond and whole packets. Each subflow keeps a window under way, and the connection sends at
most ``SHARED_WINDOWS`` times all windows beyond the first byte that is missing. So a silent link soon stops the others
too, until after ``REINJECT_MS`` the kernel sends again what is stuck. A subflow that hears nothing tries with one
packet, first after two round trips, then after timeouts that double. What is answered on another link than the rest was
sent by proves the rest lost; a silence that ends before costs nothing. An answer acknowledges all that has arrived, so
a try also ends the wait for acknowledgements that are stuck on their way back. A gateway may hedge the first
link: what neither the subflow nor the connection has acknowledged in time takes the second as well, at once.

Source: RFC 8985 (tail loss probe, loss by time), RFC 6298 (timeouts). Measured of Linux 6.18, two links of 50 Mbit/s
and 20 ms, one black hole, in ms of lost capacity: 752 alone; 46 to 60 when the subflow is moved within 60 ms, 76 after
150 ms. The model loses 783, 2 and 80.
"""

import numpy as np
import numpy.typing as npt

from apps.wan.pairs.engine.hedging import HURRIED_SHARE
from nfvportal.datapath.plane.jit.kernels import compiled, inlined

SHARED_WINDOWS = 3
REINJECT_MS = 1000
MIN_TIMEOUT_MS = 200
RING_MS = 16_384

Numbers = npt.NDArray[np.int64]


def delivered_packets(
    carried: Numbers,
    delays_ms: Numbers,
    acks_ms: Numbers,
    routes: Numbers,
    again: Numbers,
    patience_ms: Numbers,
    windows: Numbers,
) -> int:
    """Return how many packets arrive in order.

    Args:
        carried: [link, ms] how many packets a link carries; a silent link carries none.
        delays_ms: [link] one way.
        acks_ms: [subflow, ms] how long an acknowledgement takes that leaves then, the other way.
        routes: [subflow, ms] the link that a subflow rides on.
        again: [subflow, ms] where not 0, a gateway sends again what is under way and at most so many ms old.
        patience_ms: [ms] where not 0, a gateway copies what the first link has held for so long.
        windows: [subflow] packets that it keeps under way.

    Complexity: O(ms x links + packets).
    """
    shared = SHARED_WINDOWS * int(windows.sum())
    room = 2 * int(carried.sum()) + 2 * shared
    places = (10, max(len(routes), len(carried)))
    shapes = ((len(carried), room), (4, room), places, (RING_MS, len(windows), 2))
    scratch = [np.zeros(shape, np.int64) for shape in shapes]
    return int(_deliver(carried, delays_ms, acks_ms, routes, again, patience_ms, windows, shared, *scratch))


@inlined
def _send(packet: int, now: int, link: int, queues: Numbers, packets: Numbers, places: Numbers) -> None:
    """Put a packet into a link's queue."""
    tails, sent_ms, carrier = places[1], packets[1], packets[2]
    queues[link, tails[link] % queues.shape[1]] = packet
    tails[link] += 1
    sent_ms[packet], carrier[packet] = now, link


@inlined
def _hedge(
    oldest: int, following: int, now: int, patience: int, queues: Numbers, packets: Numbers, places: Numbers
) -> int:
    """Copy what is overdue on the first link, from one packet on; return the first one that is not due yet."""
    tails, sent_ms, carrier, answered_ms = places[1], packets[1], packets[2], packets[3]
    hurried_until = places[9]
    waited = int(HURRIED_SHARE * patience) if now < hurried_until[0] else patience
    while oldest < following and (carrier[oldest] or now - sent_ms[oldest] >= waited):
        if patience and not carrier[oldest] and not 0 < answered_ms[oldest] <= now:
            if now - sent_ms[oldest] >= patience:
                hurried_until[0] = now + patience
            queues[1, tails[1] % queues.shape[1]] = oldest
            tails[1] += 1
        oldest += 1
    return oldest


@inlined
def _repair(
    flow: int,
    now: int,
    first_missing: int,
    following: int,
    routes: Numbers,
    again: Numbers,
    queues: Numbers,
    packets: Numbers,
    places: Numbers,
) -> None:
    """Send again what a subflow, the connection or a gateway takes for lost."""
    stuck, acked_ms, rtts, proofs_ms = places[3], places[4], places[5], places[6]
    owner, sent_ms, carrier = packets[0], packets[1], packets[2]
    link = routes[flow, now]
    target, oldest_ms = link, again[flow, now]
    quiet, timeout = now - acked_ms[flow], rtts[flow] + MIN_TIMEOUT_MS
    tries = quiet // timeout + 1
    is_trying = quiet == 2 * rtts[flow] or (quiet % timeout == 0 and tries > 1 and tries & (tries - 1) == 0)
    is_first = first_missing < following and owner[first_missing] == flow + 1
    if is_first and not oldest_ms and now - sent_ms[first_missing] >= REINJECT_MS:
        oldest_ms, stuck[flow] = now, 1
        target = routes[(flow + 1) % len(routes), now]
    elif is_first and is_trying and carrier[first_missing] != link:
        _send(first_missing, now, link, queues, packets, places)
        proofs_ms[flow] = -first_missing - 1
    elif is_trying and quiet:
        _send(packets.shape[1] - 1 - flow, now, link, queues, packets, places)
    if oldest_ms or proofs_ms[flow] == now:
        for packet in range(first_missing, following):
            is_meant = now - sent_ms[packet] <= oldest_ms if oldest_ms else carrier[packet] != link
            if owner[packet] == flow + 1 and is_meant:
                _send(packet, now, target, queues, packets, places)


@inlined
def _arrive(
    packet: int,
    now: int,
    link: int,
    delays_ms: Numbers,
    acks_ms: Numbers,
    packets: Numbers,
    places: Numbers,
    acked: Numbers,
) -> None:
    """Have a packet arrive that its link carries now, and its acknowledgement return."""
    proofs_ms, arrived = places[6], places[7]
    owner, sent_ms, carrier = packets[0], packets[1], packets[2]
    flow = owner[packet] - 1
    if packet < packets.shape[1] - len(acks_ms):
        arrived[flow] += 1
        owner[packet] = -1
    arrives = min(now + delays_ms[link], acks_ms.shape[1] - 1)
    acked_at = now + delays_ms[link] + min(RING_MS - 1 - delays_ms[link], acks_ms[flow, arrives])
    acked[acked_at % RING_MS, flow, 0], acked[acked_at % RING_MS, flow, 1] = arrived[flow], sent_ms[packet]
    packets[3, packet] = acked_at
    if proofs_ms[flow] == -packet - 1 and carrier[packet] == link:
        proofs_ms[flow] = acked_at


@compiled
def _deliver(
    carried: Numbers,
    delays_ms: Numbers,
    acks_ms: Numbers,
    routes: Numbers,
    again: Numbers,
    patience_ms: Numbers,
    windows: Numbers,
    shared: int,
    queues: Numbers,
    packets: Numbers,
    places: Numbers,
    acked: Numbers,
) -> int:
    """Live through all milliseconds.

    Args:
        queues: [link, place] packets that wait. This and all that follow are zeros to work with.
        packets: of each its subflow + 1 (-1: arrived), when it was last sent, by which link, and when its answer
            comes. The last ones are the subflows' tries that bring nothing new.
        places: of queues head and tail; of subflows how much is acknowledged, whether stuck, when last
            acknowledged, the round trip, when the answer to a try arrives, how much has arrived, and was sent;
            until when a hedge is in a hurry.
        acked: [ms % RING_MS, subflow] how much will be acknowledged then in all, and when the last of it was sent.
    """
    heads, tails, known, stuck, acked_ms = places[0], places[1], places[2], places[3], places[4]
    owner, rtts, sent = packets[0], places[5], places[8]
    following = first_missing = unhedged = 0
    for flow in range(len(windows)):
        owner[len(owner) - 1 - flow] = flow + 1
    for now in range(carried.shape[1]):
        for flow in range(len(windows)):
            if acked[now % RING_MS, flow, 0] > known[flow]:
                known[flow], acked_ms[flow] = acked[now % RING_MS, flow, 0], now
                rtts[flow] += (now - acked[now % RING_MS, flow, 1] - rtts[flow]) // 8
            if now and routes[flow, now] != routes[flow, now - 1]:
                stuck[flow] = 0
            _repair(flow, now, first_missing, following, routes, again, queues, packets, places)
        unhedged = _hedge(
            max(unhedged, first_missing), following, now, patience_ms[now], queues, packets, places
        )
        for link in range(len(carried)):
            for _ in range(min(carried[link, now], tails[link] - heads[link])):
                packet = queues[link, heads[link] % queues.shape[1]]
                heads[link] += 1
                for flow in range(len(windows)):
                    if routes[flow, now] == link:
                        stuck[flow] = 0
                if owner[packet] > 0:
                    _arrive(packet, now, link, delays_ms, acks_ms, packets, places, acked)
        while first_missing < following and owner[first_missing] == -1:
            first_missing += 1
        for flow in range(len(windows)):
            limit = 0 if stuck[flow] else known[flow] + windows[flow]
            while sent[flow] < limit and following < first_missing + shared:
                _send(following, now, routes[flow, now], queues, packets, places)
                owner[following] = flow + 1
                sent[flow] += 1
                following += 1
    return first_missing

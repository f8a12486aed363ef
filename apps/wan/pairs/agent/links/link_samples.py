"""Turns the prober's quality windows into samples, with what each link has carried. For the probing thread."""

import socket
import time
from collections.abc import Mapping, Sequence

from apps.wan.formats.pair_spec import GatewayLink
from apps.wan.pairs.agent.links.site_pair import QualityWindow
from apps.wan.reservations.engine.grants import Rates
from apps.wan.shared.agent.part import GatewayState
from apps.wan.uplinks.engine.link_condition import LinkCondition
from nfvportal.datapath.linux.netlink import InterfaceCounters, Netlink

_Rates = tuple[int, int] | tuple[None, None]


class LinkSamples:
    """A branch's tunnel counts everything on its uplink, as the provider does."""

    def __init__(self, state: GatewayState) -> None:
        self._state = state
        self._kernel = Netlink()
        # Link -> when its window began, and the counters then.
        self._began: dict[str, tuple[float, Mapping[str, InterfaceCounters]]] = {}
        self._last: tuple[float, Mapping[str, InterfaceCounters]] = (0.0, {})

    def close(self) -> None:
        """Close the socket."""
        self._kernel.close()

    def line_bytes(self, link: GatewayLink) -> tuple[int, int] | None:
        """Return what a link's uplink, or else its interface, has received and sent; ``None`` if that is gone."""
        try:
            name = self._state.uplinks.links.get(link.name, link.interface)
            return self._kernel.carried_bytes(socket.if_nametoindex(name))
        except OSError:
            return None

    def columns(self, windows: Sequence[QualityWindow]) -> dict[str, list[object]]:
        """Return one row per window, and offer the links' states and round trips to the other parts."""
        state = self._state
        known = {window.link.name: window.rtt_ms for window in windows if window.rtt_ms is not None}
        state.round_trips_ms = {**state.round_trips_ms, **known}
        state.link_states.update((window.link.name, window.state) for window in windows)
        self._last = time.monotonic(), self._kernel.counters()
        rates = [self._link_rates(window.link) for window in windows]
        own_rates = [self._rates(window.link, window.link.interface) for window in windows]
        for window, (rx_bps, tx_bps) in zip(windows, rates, strict=True):
            self._note_condition(window, rx_bps or 0, tx_bps or 0)
        self._began.update((window.link.name, self._last) for window in windows)
        if len(self._began) > len(windows) and len(self._began) > sum(
            len(pair.links) for pair in state.running
        ):
            names = {link.name for pair in state.running for link in pair.links}
            self._began = {name: reading for name, reading in self._began.items() if name in names}
        return {
            "at_s": [round(time.time(), 3)] * len(windows),
            "interval_s": [round(window.interval_s, 2) for window in windows],
            "link": [window.link.name for window in windows],
            "state": [window.state for window in windows],
            "rtt_ms": [window.rtt_ms for window in windows],
            "jitter_ms": [window.jitter_ms for window in windows],
            "loss_ratio": [window.loss_ratio for window in windows],
            "rx_bps": [rx_bps for rx_bps, _ in rates],
            "tx_bps": [tx_bps for _, tx_bps in rates],
            "peer_rx_bps": [rx_bps for rx_bps, _ in own_rates],
            "probe_gap_ms_max": [window.gap_ms_max for window in windows],
        }

    def _note_condition(self, window: QualityWindow, rx_bps: int, tx_bps: int) -> None:
        conditions, link = self._state.conditions, window.link
        condition = conditions.get(link.name) or conditions.setdefault(link.name, LinkCondition())
        load = Rates(tx_bps, rx_bps) if window.pair.side == "a" else Rates(rx_bps, tx_bps)
        rates = self._state.rates_of(window.pair, link)
        condition.state = window.state
        condition.add(window.interval_s, window.rtt_ms, window.loss_ratio, load, rates)

    def _link_rates(self, link: GatewayLink) -> _Rates:
        """Return the rates of a link's interface, or of its uplink without the other tunnels on that."""
        uplink = self._state.uplinks.links.get(link.name)
        rx_bps, tx_bps = rates = self._rates(link, uplink or link.interface)
        if uplink is None or rx_bps is None or tx_bps is None:
            return rates
        for other in (each for pair in self._state.running for each in pair.links):
            if other.name != link.name and other.tunnel and other.tunnel.underlay == uplink:
                others = self._rates(link, other.interface)
                rx_bps, tx_bps = max(0, rx_bps - (others[0] or 0)), max(0, tx_bps - (others[1] or 0))
        return rx_bps, tx_bps

    def _rates(self, link: GatewayLink, interface: str) -> _Rates:
        """Return (rx, tx) of an interface in bit/s during a link's window; ``None`` without two readings."""
        (before_s, before), (now_s, now) = self._began.get(link.name, (0.0, {})), self._last
        if interface not in before or interface not in now or now_s <= before_s:
            return None, None
        rx_bytes = now[interface].rx_bytes - before[interface].rx_bytes
        tx_bytes = now[interface].tx_bytes - before[interface].tx_bytes
        return max(0, int(rx_bytes * 8 / (now_s - before_s))), max(0, int(tx_bytes * 8 / (now_s - before_s)))

"""Measures the uplinks that carry no tunnel to a headquarters. The probes of such a tunnel do that better."""

import contextlib
import socket
import time
from collections.abc import Callable, Iterable

from apps.wan.formats.batches import Columns
from apps.wan.formats.gateway_spec import SITE
from apps.wan.formats.link_feedback import LinkFeedback, feedback_of
from apps.wan.formats.uplink_spec import UplinkSpec
from apps.wan.reservations.engine.grants import Rates
from apps.wan.shared.agent.part import GatewayState
from apps.wan.shared.agent.rows import batches_of
from apps.wan.uplinks.engine.ping_meter import PingMeter
from nfvportal.datapath.linux.netlink import Netlink


class UplinkMeasurements:
    """For the event loop's thread.

    Args:
        sample: takes the measurements of each second.
    """

    def __init__(self, state: GatewayState, sample: Callable[[Columns], None]) -> None:
        self.meters: dict[str, PingMeter] = {}
        self._state, self._sample = state, sample

    def follow(self, uplinks: Iterable[UplinkSpec]) -> None:
        """Measure these uplinks, and no others."""
        before, self.meters = self.meters, {}
        for each in uplinks:
            old = before.get(each.name)
            self.meters[each.name] = (
                old if old and old.ceiling == each.rates else PingMeter(each.name, each.rates)
            )
        self._publish()

    def rates_of(self, uplink: UplinkSpec) -> Rates:
        """Return what an uplink delivers: as measured, or else as configured."""
        return feedback_of(self._state.feedback.get(SITE, {}), uplink).rates

    def step(self, kernel: Netlink, now_s: float) -> None:
        """Read the counters, have the shapers follow, and report the windows that are complete."""
        rows = []
        for name, meter in self.meters.items():
            with contextlib.suppress(OSError):  # the interface is gone
                meter.step(now_s, *kernel.carried_bytes(socket.if_nametoindex(name)))
            if window := meter.window():
                measured = self._state.feedback.get(SITE, {}).get(name)
                rates = zip(measured.rates if measured else meter.ceiling, meter.ceiling, strict=True)
                up, down = (bps if bps < most else None for bps, most in rates)
                place = {"at_s": round(time.time(), 3), "uplink": name}
                rows.append({**place, **window, "up_bps": up, "down_bps": down})
        self._publish()
        for columns in batches_of(rows):
            self._sample(columns)

    def _publish(self) -> None:
        state = self._state
        feedback = {
            name: LinkFeedback(meter.rates, meter.shaped)
            for name, meter in self.meters.items()
            if state.settings.measures_rates and not meter.rates == meter.shaped == meter.ceiling
        }
        if feedback != state.feedback.get(SITE, {}):
            state.feedback[SITE] = feedback
            state.reshape(SITE)

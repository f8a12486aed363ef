"""A gateway's telemetry reporter and spool, on a clock that the test sets."""

import time
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from django.utils import timezone

from apps.wan.formats.gateway_spec import GatewaySettings, parse_gateway_spec
from apps.wan.formats.lan_spec import LanSpec
from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.history.agent import reporter
from apps.wan.history.portal.series import link_series
from apps.wan.internet.portal.models import WanSettings
from apps.wan.pairs.portal.models import SitePair, WanLink
from nfvportal.agent.outbox import Outbox
from nfvportal.agent.role_host import HostedContext
from nfvportal.agent.spool import Spool
from nfvportal.agent.telemetry import Telemetry
from nfvportal.portal.fleet.samples import samples_ingest
from nfvportal.portal.fleet.sessions import Delivery
from nfvportal.portal.fleet.summaries import summaries_queue, summaries_store

ROLE, LONG_AGO = "wan.gateway", datetime(2020, 1, 1, tzinfo=UTC)


class Gateway:
    """A reporter with a clock of its own, which the portal follows. It starts two hours ago, at a full hour."""

    def __init__(self, device, folder, monkeypatch):
        self.device, self.now_s = device, time.time() // 3600 * 3600 - 7200
        self.start_s = self.now_s
        clock = SimpleNamespace(time=lambda: self.now_s, monotonic=lambda: self.now_s)
        monkeypatch.setattr(reporter, "time", clock)
        monkeypatch.setattr("nfvportal.agent.telemetry.time", clock)
        monkeypatch.setattr(timezone, "now", lambda: datetime.fromtimestamp(self.now_s, UTC))
        monkeypatch.setattr(reporter.Reporter, "_each_minute", lambda _: None)
        self.outbox, self.telemetry = Outbox("boot"), Telemetry(Spool("boot", folder), has_summaries=True)
        self.reporter = reporter.Reporter(
            HostedContext(device.name, ROLE, folder, self.outbox, None, None, self.telemetry)
        )
        self.reporter.configure(
            [each.spec for each in parse_gateway_spec(gateway_spec(device))],
            GatewaySettings(lan=LanSpec(counts_usage=True)),
        )

    def run(self, seconds, **values):
        """Sample the fibre every 5 s."""
        for _ in range(seconds // 5):
            usual = {
                "state": "up",
                "rtt_ms": 10,
                "jitter_ms": 1,
                "loss_ratio": 0,
                "rx_bps": 800,
                "tx_bps": 80,
            }
            self.sample(link="fiber", interval_s=5, **usual | values)
            self.now_s += 5
            if self.now_s % 60 == 0:
                self.reporter.summarise()

    def sample(self, **row):
        self.reporter.sample({name: [value] for name, value in {"at_s": self.now_s, **row}.items()})

    def deliver(self):
        """Hand everything to the portal, the summaries twice; return the batches that were sent at once."""
        frames, spool = [], self.telemetry.spool
        while window := spool.take():
            frames += window
            for frame in window:
                spool.acknowledge(frame["id"])
        for _ in range(2 * bool(frames)):
            summaries_queue([Delivery(self.device.pk, self.device.name, frames, 0)])
        while summaries_store():
            pass
        fast = [frame["columns"] for frame in self.outbox.take()]
        samples_ingest([(ROLE, self.device.pk, columns) for columns in fast])
        return fast

    def fast_seconds(self):
        self.deliver()
        return [row["at_s"] - self.start_s for row in series("raw") if not row["is_summary"]]


def series(resolution):
    return link_series(WanLink.objects.get(link__name="fiber").pk, LONG_AGO, resolution, 10_000)


@pytest.fixture
def start(pair, tmp_path, monkeypatch):
    def start(side="gateway_a", **settings):
        WanSettings.objects.update(traffic_classes=settings.pop("traffic_classes", []))
        SitePair.objects.update(**{"has_fast_samples": False} | settings)
        return Gateway(getattr(pair, side), tmp_path, monkeypatch)

    return start

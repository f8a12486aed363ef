"""Reports on reservations for tests that run no agents."""

import time

from apps.wan.gateway.portal.specs import gateway_specs
from apps.wan.reservations.engine.delay_histogram import bucket_of
from apps.wan.reservations.portal.models import Reservation
from apps.wan.tasks import ingest_gateway_samples
from nfvportal.portal.inventory.models import Device


def confirm_reservations(rtt_ms=10.0, sides="ab", names=None, **columns):
    """Report that the gateways apply their specs, with each reservation on its first link; ``columns`` override."""
    devices = list(Device.objects.filter(roles__contains=["wan.gateway"]))
    chosen = set(Reservation.objects.filter(name__in=names or ()).values_list("pk", flat=True))
    for device, spec in zip(devices, gateway_specs(devices), strict=True):
        rows = [
            row | columns
            for pair in (spec["pairs"] if spec else ())
            if pair.get("side") in tuple(sides)
            for row in _rows(pair, rtt_ms)
            if names is None or row["reservation"] in chosen
        ]
        if keys := {key for row in rows for key in row}:
            ingest_gateway_samples(device.pk, {key: [row.get(key) for row in rows] for key in keys})


def _rows(pair, rtt_ms):
    for number in pair.get("released", ()):
        yield {"at_s": time.time(), "reservation": number, "revision": 0}
    for each in pair.get("reservations", ()):
        yield {
            "at_s": time.time(),
            "reservation": each["number"],
            "revision": each["revision"],
            "link": next(iter(each["links"]), None),
            "granted_bps": each["up_bps" if pair["side"] == "a" else "down_bps"],
            "rate_bps": 0,
            "histogram": [[bucket_of(rtt_ms), 40]] if pair["side"] == "a" else None,
        }

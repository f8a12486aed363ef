"""The slice's step of "Explain a packet"."""

import pytest

from apps.wan.reservations.portal.models import Reservation
from nfvportal.datapath.linux.trace_records import Packet, Trace, TraceEvent
from nfvportal.portal.inventory.models import Device
from tests.support.explained import answer_of, answering, explained, subjects
from tests.unit.slices.network import create


@pytest.mark.usefixtures("network")
def test_a_slice_follows_its_reservation():
    row, packet = create(), Packet("10.1.1.10", "10.2.0.10", "icmp", interface="lan0")
    reservation = Reservation.objects.get()
    trace = Trace(packet, packet, "forwarded", (TraceEvent("route", "routing"),), "wan1", "192.0.2.2")
    with answering(lambda _: answer_of(trace, {"wan.gateway": {"reservation": reservation.pk}})):
        entry = explained(Device.objects.get(name="gw-a"), packet)
    assert subjects(entry, "reservation", "slice") == [("reservation", reservation.name), ("slice", row.name)]
    assert [step["url"] for step in entry["steps"][1:3]] == [
        f"/wan/pairs/{reservation.pair.name}/",
        "/slices/s1/",
    ]

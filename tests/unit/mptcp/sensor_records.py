"""Packets as sensors report them."""

import time

from apps.mptcp.engine.packets.capture import CaptureDecoder
from apps.mptcp.engine.packets.record_batch import records_to_columns
from apps.mptcp.engine.packets.records import PacketRecords
from apps.mptcp.models import AssociationDomain
from apps.mptcp.services.live_association import domain_associate
from apps.mptcp.services.samples import sensor_samples_ingest
from nfvportal.portal.inventory.models import Device
from tests.support.mptcp_packets import Segment
from tests.support.mptcp_scene import capture_of


def records_of(segments: list[Segment]) -> PacketRecords:
    return CaptureDecoder().feed(capture_of(segments, start_s=time.time()))


def seen(gateway: Device, segments: list[Segment]) -> AssociationDomain:
    """Let the gateway's sensor send packets, and a worker take them."""
    sensor_samples_ingest(device_id=gateway.pk, columns=records_to_columns(records_of(segments)))
    domain = AssociationDomain.objects.get()
    while domain_associate(domain_id=domain.pk):
        pass
    domain.refresh_from_db()
    return domain

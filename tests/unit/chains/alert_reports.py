"""Alerts as a server reports them."""

import time
from typing import Any

from nfvportal.portal.events.models import Event
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.events.words import severity_of

SOURCE = {"subject": "edge", "chain": "edge", "nf": "ips", "instance": "edge/ips"}
FLOW = {"proto": "tcp", "src": "10.0.0.1", "src_port": 1000, "dst": "1.1.1.1", "dst_port": 80}
MATCH = {"signature": "marker", **FLOW, "is_blocked": True}


def report(event: str = "chains.nf_alert", **data: Any) -> Event:
    """Store an event that has passed the check of its owner."""
    data = {**SOURCE, **data}
    return event_publish(
        type=event,
        at_s=time.time(),
        severity=severity_of(event),
        subject=data["subject"],
        data=data,
        device_name="box",
    )

"""What sensors, collectors and enforcers shall do: functions of the database, see ``inventory/desired.py``."""

from typing import Any, Final

from django.db.models import F, Q, QuerySet, Window
from django.db.models.functions import RowNumber
from django.template.defaultfilters import pluralize

from apps.mptcp.models import Collector, Sensor, Subflow, Verdict
from nfvportal.plugins.registry import registry
from nfvportal.portal.demo.demo import is_demo, is_traffic_heavy
from nfvportal.portal.inventory.desired import Spec, Words
from nfvportal.portal.inventory.models import Device

SENSOR_ROLE: Final = "mptcp.sensor"
COLLECTOR_ROLE: Final = "mptcp.collector"
ENFORCER_ROLE: Final = "mptcp.enforcer"
SNAPLEN_BYTES: Final = 128
# What one gateway takes, see ``agent/enforcer.py``.
VERDICTS_MAX: Final = 256
FLOWS_MAX: Final = 256
TOKENS_MAX: Final = 64
# The demo's connection, for a portal in which no other app gives the lab's hosts the role ``lab.traffic``.
TRAFFIC_ROLE: Final = "mptcp.traffic"
DEMO_CLIENT, DEMO_SERVER = "branch-legacy", "hq-server"
DEMO_FLOW: Final = {"name": "bulk", "kind": "bulk", "protocol": "mptcp", "address": "10.2.0.10", "port": 5011}
DEMO_ENDPOINTS: Final = [{"interface": "lan0", "address": address} for address in ("10.1.2.20", "10.1.3.20")]
DEMO_TRICKLE: Final = {"message_bytes": 300_000, "interval_ms": 5000}


def sensor_spec(device: Device) -> dict[str, Any] | None:
    """Return the spec of ``mptcp.sensor``; ``None`` while it shall sample nothing."""
    row = Sensor.objects.filter(device=device).exclude(interface="").first()
    if row is None:
        return None
    return {
        "interface": row.interface,
        "sampling_ratio": row.sampling_ratio,
        "mptcp_only": True,
        "snaplen": SNAPLEN_BYTES,
        "observer": Sensor.OBSERVER,
    }


def sensor_words(device: Device, spec: Spec | None) -> Words:
    """Return the spec of ``mptcp.sensor`` in words."""
    if spec is None:
        return Words("Sampling is disabled")
    return Words(f"Samples {100 * spec['sampling_ratio']:g} % of the packets on {spec['interface']}")


def collector_spec(device: Device) -> dict[str, Any] | None:
    """Return the spec of ``mptcp.collector``; ``None`` while it shall hear nobody."""
    row = Collector.objects.filter(device=device).first()
    if row is None:
        return None
    return {
        # Who listens for IPv6 hears IPv4 too; a device without IPv6 could not listen there at all.
        "address": "::" if any(":" in one["address"] for one in row.exporters) else "0.0.0.0",
        "sflow_port": row.sflow_port,
        "ipfix_port": row.ipfix_port,
        "datagram_rate_max": row.datagram_rate_max,
        "exporters": row.exporters,
    }


def collector_words(device: Device, spec: Spec | None) -> Words:
    """Return the spec of ``mptcp.collector`` in words."""
    if spec is None:
        return Words("No exporters are configured")
    names = [one["address"] for one in spec["exporters"]]
    return Words(f"Collects samples from {len(names)} exporter{pluralize(names)}: {', '.join(names)}")


def enforcer_spec(device: Device) -> dict[str, Any] | None:
    """Return the spec of ``mptcp.enforcer``: the block rules of its site and of captures, and network-wide ones.

    Complexity: two queries.
    """
    at_site = Q(connection__domain__site=device.site_id) | Q(connection__domain=None) | ~Q(flows=[])
    rows = Verdict.objects.filter(at_site, ended_at=None).select_related("connection").order_by("id")
    verdicts = list(rows[:VERDICTS_MAX])
    if not verdicts:
        return None
    flows: dict[int, list[list[Any]]] = {
        row.connection_id: [] for row in verdicts if row.connection_id and not row.flows
    }
    for flow in _newest_subflows(list(flows)):
        flows[flow.connection_id].append([flow.a, flow.a_port, flow.b, flow.b_port])
    return {
        "verdicts": [
            {
                "id": row.pk,
                "flows": sorted(row.flows or flows[row.connection_id or 0]),
                "tokens": row.connection.tokens[:TOKENS_MAX]
                if row.connection and not row.flows
                else row.tokens,
                "expires_at_s": row.expires_at.timestamp(),
            }
            for row in verdicts
        ]
    }


def enforcer_words(device: Device, spec: Spec | None) -> Words:
    """Return the spec of ``mptcp.enforcer`` in words."""
    if spec is None:
        return Words("No block rules")
    verdicts = spec["verdicts"]
    return Words(f"Blocks {len(verdicts)} connection{pluralize(verdicts)} with all their subflows")


def traffic_spec(device: Device) -> dict[str, Any] | None:
    """Return the spec of ``mptcp.traffic``: one connection with three subflows, unless the demo has others."""
    if not is_demo() or "lab.traffic" in registry().roles:
        return None
    if device.name == DEMO_CLIENT:
        pace = {} if is_traffic_heavy(TRAFFIC_ROLE) else DEMO_TRICKLE
        return {"flows": [{**DEMO_FLOW, "part": "sender", **pace}], "endpoints": DEMO_ENDPOINTS}
    return {"flows": [{**DEMO_FLOW, "part": "receiver"}]} if device.name == DEMO_SERVER else None


def traffic_words(device: Device, spec: Spec | None) -> Words:
    """Return a summary of the spec of ``mptcp.traffic``."""
    if spec is None:
        return Words("Idle: needed only in a demo without other Multipath TCP traffic")
    return Words(f"{'Sends' if 'endpoints' in spec else 'Receives'} the demo's Multipath TCP connection")


def _newest_subflows(connection_ids: list[int]) -> QuerySet[Subflow]:
    """Return the newest subflows of each connection, at most as many as a gateway takes."""
    newest = Window(RowNumber(), partition_by=F("connection"), order_by=[F("last_s").desc(), F("pk").desc()])
    return Subflow.objects.filter(connection__in=connection_ids).alias(age=newest).filter(age__lte=FLOWS_MAX)

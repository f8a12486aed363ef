"""Reads of ``mptcp``: rows to the shapes of ``apps/mptcp/events.py``."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from django.contrib.auth.models import AbstractBaseUser, AnonymousUser
from django.db.models import Exists, F, Func, IntegerField, OuterRef, Q, QuerySet, Subquery, TextField
from django.db.models.fields.json import KT
from django.db.models.functions import Cast
from django.http import Http404

from apps.mptcp.engine.answers.path_advice import path_advice
from apps.mptcp.engine.answers.values import FlowKey
from apps.mptcp.events import (
    CAPTURES_SHOWN,
    CONNECTIONS_SHOWN,
    CaptureData,
    CollectorData,
    ConnectionData,
    ConnectionRow,
    DomainData,
    EvidenceData,
    LookingData,
    MptcpSnapshot,
    SensorData,
    SubflowData,
    VerdictData,
)
from apps.mptcp.formats.coverage import coverage_ratio, duplicate_ratio
from apps.mptcp.mapping import flow_data, tokens_text
from apps.mptcp.models import (
    AssociationDomain,
    Capture,
    ChangeLog,
    Collector,
    Connection,
    ConnectionState,
    Evidence,
    Observer,
    Sensor,
    Subflow,
    Verdict,
)
from apps.mptcp.specs import COLLECTOR_ROLE, SENSOR_ROLE
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import alarm_list
from nfvportal.portal.inventory.answers import Answer, AnswerWord
from nfvportal.portal.inventory.models import Device, DeviceStatus, Link
from nfvportal.portal.inventory.standby import active_answers

# Where samples are usually sent, and how many datagrams per second one router usually needs.
SFLOW_PORT, IPFIX_PORT, DATAGRAM_RATE_MAX = 6343, 4739, 2000
# What is shown of a device that hears nobody yet.
NOBODY: dict[str, Any] = {
    "exporters": [], "sflow_port": SFLOW_PORT, "ipfix_port": IPFIX_PORT, "datagram_rate_max": DATAGRAM_RATE_MAX,
}  # fmt: skip


def connection_list() -> QuerySet[Connection]:
    """Return connections with what their rows need."""
    blocked = Verdict.objects.filter(connection=OuterRef("pk"), ended_at=None)
    unacknowledged = (
        mptcp_alarm_list()
        .alias(connection=KT("data__connection"))
        .filter(connection=Cast(OuterRef("pk"), TextField()), closed_at=None, taken_at=None)
    )
    count = unacknowledged.order_by().values(total=Func("pk", function="COUNT", output_field=IntegerField()))
    rows = Connection.objects.select_related("domain__site")
    return rows.annotate(is_blocked=Exists(blocked), alarm_count=Subquery(count))


def mptcp_alarm_list() -> QuerySet[Alarm]:
    """Return the shared alarms of this app, newest first."""
    return alarm_list().filter(kind__startswith="mptcp.")


def connection_search(
    *,
    state: str = "",
    address: str = "",
    token: int | None = None,
    domain: str = "",
    capture: int | None = None,
    min_confidence: float | None = None,
    min_subflows: int | None = None,
) -> QuerySet[Connection]:
    """Return connections that meet all that is given; those that were merged away only when asked for."""
    rows = connection_list()
    rows = rows.filter(state=state) if state else rows.exclude(state=ConnectionState.GONE)
    if address:
        rows = rows.filter(addresses__contains=[address])
    if token is not None:
        rows = rows.filter(tokens__contains=[token])
    if domain:
        rows = rows.filter(domain__site__name=domain)
    if capture is not None:
        rows = rows.filter(capture_id=capture)
    if min_confidence is not None:
        rows = rows.filter(confidence__gte=min_confidence)
    if min_subflows is not None:
        rows = rows.filter(subflow_count__gte=min_subflows)
    return rows


def connection_get(connection_id: int) -> Connection:
    """Return one connection.

    Raises:
        Http404: there is none.
    """
    row = connection_list().filter(pk=connection_id).first()
    if row is None:
        raise Http404(f"no connection {connection_id}")
    return row


def connection_row(row: Connection) -> ConnectionRow:
    """Return a connection of ``connection_list`` as the list shows it."""
    return {
        "id": row.pk,
        "domain": row.domain.site.name if row.domain else "",
        "capture": row.capture_id,
        "state": row.state,
        "client": row.client,
        "server": row.server,
        "subflow_count": row.subflow_count,
        "confidence": row.confidence,
        "is_blockable": row.is_blockable,
        "is_blocked": bool(getattr(row, "is_blocked", False)),
        "alarm_count": int(getattr(row, "alarm_count", 0)),
        "coverage_ratio_ab": coverage_ratio(row.coverage_ab),
        "coverage_ratio_ba": coverage_ratio(row.coverage_ba),
        "duplicate_ratio_ab": duplicate_ratio(row.coverage_ab),
        "duplicate_ratio_ba": duplicate_ratio(row.coverage_ba),
        "tokens": tokens_text(row.tokens),
        "evidence_kinds": row.evidence_kinds,
        "addresses": row.addresses,
        "merged_into": row.merged_into_id,
        "first_s": row.first_s,
        "last_s": row.last_s,
    }


def connection_data(row: Connection) -> ConnectionData:
    """Return a connection of ``connection_list`` with everything its page shows. Five queries."""
    names = observer_names(row.domain)
    subflows = row.subflows.defer("points")
    rules = [verdict_data(verdict) for verdict in row.verdicts.all()]
    return {
        **connection_row(row),
        "fallback_s": row.fallback_s,
        "fallback_reason": row.fallback_words,
        "subflows": [subflow_data(subflow, names) for subflow in subflows],
        "evidence": [evidence_data(evidence) for evidence in row.evidence.all()],
        "block_rules": rules,
    }


def observer_names(domain: AssociationDomain | None) -> dict[int, str]:
    """Return number -> name of the observation points of a domain; a capture is one of its own."""
    if domain is None:
        return {0: "the capture"}
    return {row.number: str(row) for row in Observer.objects.filter(domain=domain).select_related("device")}


def connection_paths(row: Connection) -> dict[str, Any]:
    """Return where each subflow of a connection was seen, and which share no link. Four queries."""
    observers = Observer.objects.filter(domain=row.domain_id)
    places = {(observer.device_id, observer.interface): observer.number for observer in observers}
    links = {
        places[end.device_id, end.name]: link.name
        for link in Link.objects.select_related("a", "b")
        for end in (link.a, link.b)
        if (end.device_id, end.name) in places
    }
    seen = {flow.engine_id: flow.seen_by for flow in row.subflows.defer("points")}
    return {"connection": row.pk, **path_advice(seen, observer_names(row.domain), links)}


def subflow_data(row: Subflow, names: dict[int, str]) -> SubflowData:
    """Return a subflow as plain data."""
    return {
        "id": row.engine_id,
        "epoch": row.epoch,
        "a": row.a,
        "a_port": row.a_port,
        "b": row.b,
        "b_port": row.b_port,
        "state": row.state,
        "is_a_client": row.is_a_client,
        "packet_count": row.packet_count,
        "seen_by": [names.get(number, f"observer {number}") for number in row.seen_by],
        "first_s": row.first_s,
        "last_s": row.last_s,
    }


def evidence_data(row: Evidence) -> EvidenceData:
    """Return evidence as plain data."""
    return {
        "kind": row.kind,
        "subflow": row.subflow,
        "other": row.other,
        "false_probability": row.false_probability,
        "message": row.words,
        "at_s": row.at_s,
    }


def verdict_data(row: Verdict) -> VerdictData:
    """Return a verdict as plain data."""
    return {
        "id": row.pk,
        "connection": row.connection_id or 0,
        "subflows": [flow_data(flow) for flow in row.flows],
        "reason": row.reason,
        "is_forced": row.is_forced,
        "is_open": row.ended_at is None,
        "created_at_s": row.created_at.timestamp(),
        "created_by": row.created_by,
        "expires_at_s": row.expires_at.timestamp(),
        "ended_at_s": row.ended_at.timestamp() if row.ended_at else None,
        "ended_by": row.ended_by,
        "end_reason": row.end_reason,
        "gateways": row.gateways,
    }


def capture_list() -> QuerySet[Capture]:
    """Return captures, newest first."""
    return Capture.objects.select_related("created_by")


def measured_captures() -> list[dict[str, Any]]:
    """Return the ten newest captures whose accuracy was measured, with the measurements as ``rows``."""
    rows = capture_list().filter(report__has_key="accuracy")[:10]
    return [{"id": row.pk, "file_name": row.file_name, "rows": row.report["accuracy"]} for row in rows]


def capture_data(row: Capture) -> CaptureData:
    """Return a capture as plain data."""
    return {
        "id": row.pk,
        "file_name": row.file_name,
        "size_bytes": row.size_bytes,
        "sha256": row.sha256,
        "state": row.state,
        "job": str(row.job_id) if row.job_id else "",
        "options": row.options,
        "report": row.report,
        "error": row.error,
        "created_at_s": row.created_at.timestamp(),
        "created_by": row.created_by.get_username() if row.created_by else "",
        "finished_at_s": row.finished_at.timestamp() if row.finished_at else None,
    }


def domain_list() -> QuerySet[AssociationDomain]:
    """Return association domains by name of their site."""
    return AssociationDomain.objects.select_related("site")


def domain_data(row: AssociationDomain, sensors: Iterable[str]) -> DomainData:
    """Return what a domain does as plain data."""
    processed_at_s = row.worked_at.timestamp() if row.worked_at else None
    return {
        "name": row.site.name,
        "record_count": row.record_count,
        "dropped_count": row.dropped_count,
        "dropped_at_s": row.dropped_at.timestamp() if row.dropped_at else None,
        "subflow_count": row.subflow_count,
        "processed_at_s": processed_at_s,
        "processed_by": row.worked_by,
        "sensors": sorted(sensors),
    }


def sampling_devices() -> QuerySet[Device]:
    """Return the devices with an enabled sensor or collector."""
    return Device.objects.filter(
        Q(sensor__interface__gt="", roles__contains=[SENSOR_ROLE])
        | Q(collector__isnull=False, roles__contains=[COLLECTOR_ROLE])
    )


def sensors_by_site() -> dict[str, list[str]]:
    """Return site -> names of the devices that are told to look at packets, or at routers' samples of them."""
    found: dict[str, list[str]] = {}
    for name, site in sampling_devices().order_by("name").values_list("name", "site__name"):
        found.setdefault(site, []).append(name)
    return found


def sensor_list() -> list[SensorData]:
    """Return every device that can have a sensor, what it is told to sample, and what it last said. Four queries."""
    devices = list(_devices(SENSOR_ROLE).select_related("sensor").prefetch_related("interfaces"))
    rows: dict[int, Sensor] = {device.pk: device.sensor for device in devices if hasattr(device, "sensor")}
    said = _said(SENSOR_ROLE, devices, {pk: row.interface for pk, row in rows.items() if row.interface})
    return [
        {
            **said[device.pk][0],
            "interfaces": [interface.name for interface in device.interfaces.all()],
            "interface": ((row := rows.get(device.pk)) and row.interface) or None,
            "sampling_ratio": row.sampling_ratio if row and row.interface else None,
        }
        for device in devices
    ]


def collector_list() -> list[CollectorData]:
    """Return every device that can be a collector, whom it is told to hear, and what it last said. Four queries."""
    devices = list(_devices(COLLECTOR_ROLE).select_related("collector"))
    rows = {device.pk: getattr(device, "collector", None) or Collector(**NOBODY) for device in devices}
    # A collector speaks of itself under the first exporter's number.
    said = _said(COLLECTOR_ROLE, devices, {pk: row.addresses[0] for pk, row in rows.items() if row.exporters})
    return [
        {
            **said[pk][0],
            "exporters": row.addresses,
            "sflow_port": row.sflow_port,
            "ipfix_port": row.ipfix_port,
            "datagram_rate_max": row.datagram_rate_max,
            "is_applied": said[pk][1],
        }
        for pk, row in rows.items()
    ]


def _devices(role: str) -> QuerySet[Device]:
    return Device.objects.filter(roles__contains=[role]).select_related("site")


def _said(
    role: str, devices: Sequence[Device], places: Mapping[int, str]
) -> dict[int, tuple[LookingData, bool]]:
    """Return device -> what sensors and collectors have in common, and whether it does what it is told.

    Args:
        places: device -> the interface or exporter under whose name it speaks of itself.
    """
    answers: dict[str, Answer] = {answer.device: answer for answer in active_answers(places, role)}
    at_home = Observer.objects.filter(device__in=places, domain__site=F("device__site"))
    rows = {(row.device_id, row.interface): row for row in at_home.filter(interface__in=places.values())}
    said: dict[int, tuple[LookingData, bool]] = {}
    for device in devices:
        answer, told = answers.get(device.name), rows.get((device.pk, places.get(device.pk, "")))
        is_no = answer is not None and answer.word in (AnswerWord.REFUSED, AnswerWord.INCOMPLETE)
        statistics = told.told if told else {}
        reported_at_s = told.told_at.timestamp() if told and told.told_at else None
        data: LookingData = {
            "device": device.name,
            "device_id": device.pk,
            "site": device.site.name,
            "status": DeviceStatus.ONLINE.value if answer and answer.is_applied else device.status,
            "error": answer.reason if answer and is_no else "",
            "statistics": statistics,
            "reported_at_s": reported_at_s,
        }
        said[device.pk] = data, answer is not None and answer.is_applied
    return said


def subflows_find(flows: Iterable[FlowKey], capture: int | None = None) -> dict[FlowKey, Subflow]:
    """Return 4-tuple -> its newest subflow, of a capture or of what sensors see, if it is known. One query."""
    wanted = Q()
    for flow in set(flows):
        wanted |= Q(a=flow.a, a_port=flow.a_port, b=flow.b, b_port=flow.b_port)
    if not wanted:
        return {}
    place = Q(connection__capture=None) if capture is None else Q(connection__capture=capture)
    rows = Subflow.objects.filter(wanted, place).defer("points")
    rows = rows.exclude(connection__state=ConnectionState.GONE).select_related("connection")
    ordered = rows.order_by("first_s", "epoch", "id")
    return {FlowKey(row.a, row.a_port, row.b, row.b_port): row for row in ordered}


def change_list(after: int) -> QuerySet[ChangeLog]:
    """Return what happened after a sequence number, in order."""
    return ChangeLog.objects.filter(pk__gt=after).order_by("pk")


def change_data(row: ChangeLog) -> dict[str, Any]:
    """Return a change as subscribers get it."""
    return {
        "seq": row.pk,
        "kind": row.kind,
        "connection": row.connection_id,
        "at_s": row.at_s,
        "details": row.data,
    }


def mptcp_snapshot(user: AbstractBaseUser | AnonymousUser, topic: str) -> dict[str, Any]:
    """Return what the topic ``mptcp`` starts with. Four queries, whatever the number of connections."""
    del user, topic  # every viewer sees all connections
    live = connection_list().filter(capture=None).exclude(state=ConnectionState.GONE)
    sensors = sensors_by_site()
    snapshot: MptcpSnapshot = {
        "connections": [connection_row(row) for row in live.order_by("-id")[:CONNECTIONS_SHOWN]],
        "domains": [domain_data(row, sensors.get(row.site.name, ())) for row in domain_list()],
        "captures": [capture_data(row) for row in capture_list()[:CAPTURES_SHOWN]],
    }
    return dict(snapshot)


def connection_snapshot(user: AbstractBaseUser | AnonymousUser, topic: str) -> dict[str, Any]:
    """Return what the topic ``mptcp_connection:<id>`` starts with."""
    del user
    _, _, text = topic.partition(":")
    if not text.isascii() or not text.isdigit() or len(text) > 18 or text[0] == "0":
        raise Http404(f"no connection {text}")
    return {"connection": connection_data(connection_get(int(text)))}

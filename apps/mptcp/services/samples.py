"""What sensors send: into the log of their site's domain, then a worker is asked to look."""

import time
from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Any, Final

import numpy as np
from django.db import transaction
from django.db.models import F, Max
from django.utils import timezone
from prometheus_client import Counter

from apps.mptcp.engine.packets.record_batch import columns_to_records
from apps.mptcp.engine.packets.records import PacketRecords
from apps.mptcp.models import AssociationDomain, Observer, Sensor
from apps.mptcp.services.alarms import loss_report
from apps.mptcp.services.record_log import is_first_to_ask, log_append, log_last, position_order
from nfvportal.celery import app
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.jobs.each import for_each

REFUSED = Counter("nfvportal_mptcp_batches_refused", "Record batches rejected as invalid")
DROPPED = Counter("nfvportal_mptcp_records_dropped", "Records dropped because a site's backlog was full")
TOLD_EVERY: Final = timedelta(seconds=2)
# What a sensor says of itself in each batch; the second half: a collector only.
TOLD: Final = (
    "sampling_ratio", "packet_count", "kernel_drop_count", "own_drop_count", "is_up",
    "sflow_port", "ipfix_port", "datagram_count", "malformed_count", "record_count",
    "not_allowed_count", "over_rate_count", "too_long_count", "refused_count",
)  # fmt: skip
ASSOCIATE_EXPIRES_S: Final = 10
QUIET_S: Final = 2.0
# Names that a device may give places of its own; further ones share one.
OBSERVERS_MAX: Final = 256
OWN: Final = "observer-"

Columns = Mapping[str, Sequence[Any]]


def sensor_samples_ingest(*, device_id: int, columns: Columns) -> int:
    """Take one batch of a sensor or collector; return how many records were kept.

    Whose records these are is the device's own: what the batch says of its observation point only chooses among the
    device's. A batch that breaks a limit is refused as a whole and counted.
    """
    device = Device.objects.select_related("site", "sensor", "collector").filter(pk=device_id).first()
    if device is None:
        return 0
    try:
        records = columns_to_records(columns)
    except InvalidInputError:
        REFUSED.inc()
        return 0
    domain, _ = AssociationDomain.objects.get_or_create(site=device.site)
    _observers_set(domain, device, records, columns)
    if not log_append(domain.pk, records, time.time()):
        DROPPED.inc(len(records))
        AssociationDomain.objects.filter(pk=domain.pk).update(
            dropped_count=F("dropped_count") + len(records), dropped_at=timezone.now()
        )
        loss_report(domain=domain)
        return 0
    associate_later(domain.pk)
    return len(records)


def _observers_set(
    domain: AssociationDomain, device: Device, records: PacketRecords, columns: Columns
) -> None:
    """Give records the numbers that the device's places have in the domain, and note what their sensor says of itself.

    A device names its places by numbers of its own: those of its specs, or any other.
    """
    known = {row.interface: row for row in Observer.objects.filter(domain=domain, device=device)}
    places = _places_of(device)
    said = records.observer.copy()
    numbers = {int(number) for number in np.unique(said)}
    told = _first(columns, "observer")
    if isinstance(told, int) and not isinstance(told, bool) and 0 <= told < 2**16:
        numbers.add(told)
    for number in sorted(numbers):
        place = places.get(number, f"{OWN}{number}")
        if place not in known:
            own = [name for name in known if name.startswith(OWN)]
            place = own[0] if len(own) >= OBSERVERS_MAX and number not in places else place
            known[place] = known.get(place) or observer_make(domain, device, place)
        records.observer[said == number] = np.uint16(known[place].number)
        if number == told:
            _told_set(known[place], columns)


def _places_of(device: Device) -> dict[int, str]:
    """Return number in the device's specs -> interface or exporter."""
    sensor, collector = getattr(device, "sensor", None), getattr(device, "collector", None)
    places = {one["observer"]: one["address"] for one in collector.exporters} if collector else {}
    return places | ({Sensor.OBSERVER: sensor.interface} if sensor and sensor.interface else {})


def observer_make(domain: AssociationDomain, device: Device, interface: str = "") -> Observer:
    """Return the observation point of a device's interface or exporter; numbers count from 1 within the domain."""
    with transaction.atomic():
        AssociationDomain.objects.select_for_update().get(pk=domain.pk)  # numbers are given one at a time
        newest = Observer.objects.filter(domain=domain).aggregate(Max("number"))["number__max"] or 0
        place = {"domain": domain, "device": device, "interface": interface}
        return Observer.objects.get_or_create(**place, defaults={"number": newest + 1})[0]


def associate_later(domain_id: int) -> None:
    """Ask for a worker, unless one has been asked for and did not begin yet."""
    if is_first_to_ask(domain_id):
        _ask(domain_id)


def domains_sweep() -> int:
    """Let time pass where sensors fell silent, and ask again for what was asked in vain; return how many."""
    domains = AssociationDomain.objects.select_related("site")
    return sum(for_each(domains, _domain_sweep, task="mptcp.sweep"))


def _domain_sweep(domain: AssociationDomain) -> bool:
    """Ask for a worker when there is something to do; return whether there was."""
    now_s = time.time()
    newest = position_order(log_last(domain.pk))
    is_quiet = newest[0] / 1000 < now_s - QUIET_S
    if is_quiet and domain.subflow_count:
        log_append(domain.pk, columns_to_records({"records": [], "count": []}), now_s)
    elif newest <= position_order(domain.position):
        return False
    _ask(domain.pk)
    return True


def _ask(domain_id: int) -> None:
    kwargs = {"domain_id": domain_id}
    app.send_task("mptcp.associate", kwargs=kwargs, queue="engine", retry=False, expires=ASSOCIATE_EXPIRES_S)


def _first(columns: Columns, name: str) -> object:
    values = columns.get(name)
    return values[0] if isinstance(values, list) and values else None


def _told_set(observer: Observer, columns: Columns) -> None:
    now = timezone.now()
    if observer.told_at is not None and now - observer.told_at < TOLD_EVERY:
        return
    told = {name: _first(columns, name) for name in TOLD if name in columns}
    told = {name: value for name, value in told.items() if isinstance(value, int | float | None)}
    Observer.objects.filter(pk=observer.pk).update(told=told, told_at=now)

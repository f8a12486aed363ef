"""The metrics of all web and worker processes of all servers, combined in Valkey.

Each process adds the increase of its counters and histograms to shared totals, which therefore outlive it. Gauges are
stored per process, and count only while that process keeps refreshing them.
"""

import json
import logging
import math
import os
import secrets
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, Final

import redis
from prometheus_client import REGISTRY, CollectorRegistry
from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from nfvportal.portal.runtime.health.heartbeats import valkey

logger = logging.getLogger(__name__)
PREFIX: Final = "nfvportal:metrics:"
TOTALS_KEY: Final = PREFIX + "totals"  # series -> value
FAMILIES_KEY: Final = PREFIX + "families"  # name -> type and help text
GAUGES_KEY: Final = PREFIX + "gauges"  # process -> time and values
# Each push collects every series, and a web process has about twenty for each view.
PUSH_EVERY_S: Final = 5.0
GAUGES_EXPIRE_S: Final = 15
CUMULATIVE: Final = frozenset({"counter", "histogram", "summary"})
# Gauges are summed, except where a sum has no meaning.
COMBINED_BY: Final[dict[str, Callable[[list[float]], float]]] = {
    "process_start_time_seconds": max,
    "process_open_fds": max,
    "process_max_fds": min,
    "python_info": max,
}

# A batch is numbered, because a process repeats it when the response is lost. Returns whether the process was known.
_PUSH: Final = """
local totals, families, gauges, last_key = KEYS[1], KEYS[2], KEYS[3], KEYS[4]
local last, batch = redis.call('GET', last_key), cjson.decode(ARGV[3])
if not last or tonumber(last) < tonumber(ARGV[2]) then
    redis.call('SET', last_key, ARGV[2], 'EX', 86400)
    for name, description in pairs(batch.families) do redis.call('HSET', families, name, description) end
    for series, increase in pairs(batch.increases) do redis.call('HINCRBYFLOAT', totals, series, increase) end
    for series, at in pairs(batch.created) do redis.call('HSETNX', totals, series, at) end
    redis.call('HSET', gauges, ARGV[1], redis.call('TIME')[1] .. ' ' .. batch.gauges)
end
return last and 1 or 0
"""
Series = tuple[str, str, tuple[tuple[str, str], ...]]  # family, sample, labels


class Pusher:
    """Sends the metrics of one registry to Valkey. Thread-safe."""

    def __init__(self, registry: CollectorRegistry) -> None:
        self._registry = registry
        self._name = secrets.token_hex(8)
        self._lock = threading.Lock()
        self._number = 0
        self._unconfirmed = ""
        self._counted: dict[Series, float] = {}
        self._stored: set[Series | str] = set()  # series and families that Valkey has

    def push(self) -> None:
        """Send all changes. After a failure, the next call makes up for it.

        Raises:
            redis.RedisError: Valkey is unreachable.
        """
        with self._lock:
            if self._unconfirmed:
                self._send()
            self._unconfirmed = self._next_batch()
            self._send()

    def _send(self) -> None:
        keys = TOTALS_KEY, FAMILIES_KEY, GAUGES_KEY, f"{PREFIX}batch:{self._name}"
        was_known = valkey().eval(_PUSH, len(keys), *keys, self._name, str(self._number), self._unconfirmed)
        self._unconfirmed = ""
        if not was_known and self._number > 1:  # Valkey lost its data
            self._stored.clear()

    def _next_batch(self) -> str:
        families, increases, created, gauges = {}, {}, {}, {}
        for family in self._registry.collect():
            if family.name not in self._stored:
                self._stored.add(family.name)
                families[family.name] = json.dumps([family.type, family.documentation])
            for sample in family.samples:
                series = (family.name, sample.name, tuple(sorted(sample.labels.items())))
                if family.type not in CUMULATIVE:
                    gauges[json.dumps(series)] = sample.value
                    continue
                increase = sample.value - self._counted.get(series, 0.0)
                if not math.isfinite(increase):  # Valkey would reject it
                    continue
                if increase or series not in self._stored:
                    self._stored.add(series)
                    self._counted[series] = sample.value
                    if sample.name == f"{family.name}_created":
                        created[json.dumps(series)] = repr(sample.value)
                    else:
                        increases[json.dumps(series)] = repr(increase)
        self._number += 1
        return json.dumps(
            {"families": families, "increases": increases, "created": created, "gauges": json.dumps(gauges)}
        )


_pushers: dict[int, Pusher] = {}  # by process ID: a forked process needs its own
_threads: dict[int, threading.Thread] = {}


def metrics_push() -> None:
    """Send this process's changes now; without Valkey they wait for the next call."""
    pid = os.getpid()
    with suppress(redis.RedisError):
        (_pushers.get(pid) or _pushers.setdefault(pid, Pusher(REGISTRY))).push()


def metrics_push_start() -> None:
    """Push periodically from now on; does nothing if this process already does. Call it after any fork."""
    if os.getpid() not in _threads:
        thread = threading.Thread(target=_push_periodically, name="metrics", daemon=True)
        if _threads.setdefault(os.getpid(), thread) is thread:
            thread.start()


def metrics_push_stop() -> None:
    """Send the last changes of a process that has been pushing and is about to end."""
    if os.getpid() in _threads:
        metrics_push()


def _push_periodically() -> None:
    while True:
        try:
            metrics_push()
        except Exception:  # an app's collector may raise anything
            logger.exception("could not collect the metrics of this process")
        time.sleep(PUSH_EVERY_S)


class SharedCollector(Collector):
    """The combined metrics. Without Valkey there are none: one process's share would look like a counter reset."""

    def collect(self) -> Iterator[Metric]:
        """Return all families that any process has pushed."""
        try:
            descriptions, values = _read()
        except redis.RedisError:
            return
        families = {}
        for key, description in sorted(descriptions.items()):
            kind, documentation = json.loads(description)
            families[key.decode()] = Metric(key.decode(), documentation, kind)
        for (name, sample, labels), value in sorted(values.items(), key=lambda item: _order(item[0])):
            if name in families:
                families[name].add_sample(sample, dict(labels), value)
        yield from families.values()


def shared_total(counter: str) -> float:
    """Return the value of a counter without labels, over all processes."""
    value: Any = valkey().hget(TOTALS_KEY, json.dumps((counter, f"{counter}_total", ())))
    return float(value or 0)


def _read() -> tuple[dict[bytes, bytes], dict[Series, float]]:
    pipeline: Any = valkey().pipeline()
    pipeline.hgetall(FAMILIES_KEY).hgetall(TOTALS_KEY).hgetall(GAUGES_KEY).time()
    descriptions, totals, processes, (now_s, _) = pipeline.execute()
    values = {_series(text): float(value) for text, value in totals.items()}
    gauges: defaultdict[Series, list[float]] = defaultdict(list)
    for process, content in processes.items():
        at_s, _, rows = content.partition(b" ")
        if now_s - int(at_s) > GAUGES_EXPIRE_S:
            with suppress(redis.RedisError):  # a full Valkey still serves reads
                valkey().hdel(GAUGES_KEY, process)
            continue
        for text, value in json.loads(rows).items():
            gauges[_series(text)].append(value)
    values |= {series: COMBINED_BY.get(series[0], sum)(each) for series, each in gauges.items()}
    return descriptions, values


def _series(text: str | bytes) -> Series:
    family, sample, labels = json.loads(text)
    return family, sample, tuple((name, value) for name, value in labels)


def _order(series: Series) -> tuple[tuple[tuple[str, str], ...], str, float]:
    """Keep the samples of one histogram together, with its buckets in ascending order."""
    _, sample, labels = series
    if not sample.endswith("_bucket"):
        return labels, sample, 0.0
    return tuple(label for label in labels if label[0] != "le"), sample, float(dict(labels).get("le", 0))

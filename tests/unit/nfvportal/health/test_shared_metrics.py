"""``/metrics`` reports the totals of all processes, and they outlive each of them."""

import pytest
import redis
from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, generate_latest

from nfvportal.portal.runtime.health import shared_metrics
from nfvportal.portal.runtime.health.heartbeats import valkey
from nfvportal.portal.runtime.health.shared_metrics import Pusher, SharedCollector


@pytest.fixture(autouse=True)
def _own_keys(monkeypatch):
    for name in ("PREFIX", "TOTALS_KEY", "FAMILIES_KEY", "GAUGES_KEY"):
        monkeypatch.setattr(shared_metrics, name, f"test-metrics:{name}:")
    yield
    forget()


def forget():
    for key in valkey().keys("test-metrics:*"):
        valkey().delete(key)


class Process:
    """The metrics of one process."""

    def __init__(self):
        self.registry = CollectorRegistry()
        self.requests = Counter("requests", "Requests", ["view"], registry=self.registry)
        self.seconds = Histogram(
            "seconds", "Duration", ["view"], buckets=[0.5, 2, 10], registry=self.registry
        )
        self.clients = Gauge("clients", "Clients", registry=self.registry)
        self.push = Pusher(self.registry).push

    def serve(self, view, seconds):
        self.requests.labels(view).inc()
        self.seconds.labels(view).observe(seconds)
        self.clients.inc()


def lines(collector):
    return [line for line in generate_latest(collector).decode().splitlines() if "_created" not in line]


def test_several_processes_give_what_one_would():
    oracle, processes = Process(), [Process() for _ in range(3)]
    for index in range(24):
        for process in (oracle, processes[index % 3]):
            process.serve(['a"ü', "b"][index % 2], index / 2)
        processes[index % 2].push()
    for process in processes:
        process.push()
    shared = lines(SharedCollector())
    assert sorted(shared) == sorted(lines(oracle.registry))
    assert [line for line in shared if "_bucket" in line] == [
        line for line in lines(oracle.registry) if "_bucket" in line
    ]


def test_counters_outlive_their_process_and_gauges_do_not(monkeypatch):
    process = Process()
    process.serve("a", 1)
    process.push()
    assert "clients 1.0" in lines(SharedCollector())
    monkeypatch.setattr(shared_metrics, "GAUGES_EXPIRE_S", -1)
    assert 'requests_total{view="a"} 1.0' in lines(SharedCollector())
    assert "clients 1.0" not in lines(SharedCollector())
    assert not valkey().exists(shared_metrics.GAUGES_KEY)


@pytest.mark.parametrize("is_received", [False, True], ids=["request lost", "response lost"])
def test_a_failed_push_is_counted_once(monkeypatch, is_received):
    process, real = Process(), valkey().eval

    def fails(*arguments):
        if is_received:
            real(*arguments)
        raise redis.TimeoutError

    process.serve("a", 1)
    with monkeypatch.context() as broken:
        broken.setattr(valkey(), "eval", fails)
        with pytest.raises(redis.TimeoutError):
            process.push()
    process.serve("a", 1)
    process.push()
    assert 'requests_total{view="a"} 2.0' in lines(SharedCollector())


def test_after_valkey_lost_its_data_all_series_restart_from_zero():
    process = Process()
    process.serve("a", 1)
    process.push()
    forget()
    process.serve("b", 1)
    process.push()
    process.push()
    assert {'requests_total{view="a"} 0.0', 'requests_total{view="b"} 1.0'} <= set(lines(SharedCollector()))

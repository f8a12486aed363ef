"""Celery tasks of health: one heartbeat per queue. Also makes workers push their metrics.

Heartbeats may overlap, because the lock that prevents it needs the database.
"""

from celery import Task, shared_task, signals

from nfvportal.portal.runtime.health.heartbeats import heartbeat_write
from nfvportal.portal.runtime.health.shared_metrics import metrics_push_start, metrics_push_stop


def _push_from_now_on(task: Task, **_: object) -> None:
    # At the first task, not at the start: the parent of a prefork pool must have no thread when it forks.
    if not task.request.is_eager:
        metrics_push_start()


def _push_last(**_: object) -> None:
    metrics_push_stop()


signals.task_prerun.connect(_push_from_now_on)
signals.worker_process_shutdown.connect(_push_last)
signals.worker_shutdown.connect(_push_last)


@shared_task(name="health.heartbeat_control", may_overlap=True)
def heartbeat_control() -> None:
    """Sign of life of the control queue."""
    heartbeat_write("control")


@shared_task(name="health.heartbeat_engine", may_overlap=True)
def heartbeat_engine() -> None:
    """Sign of life of the engine queue."""
    heartbeat_write("engine")


@shared_task(name="health.heartbeat_jobs", may_overlap=True)
def heartbeat_jobs() -> None:
    """Sign of life of the queue of jobs."""
    heartbeat_write("jobs")


@shared_task(name="health.heartbeat_notices", may_overlap=True)
def heartbeat_notices() -> None:
    """Sign of life of the queue of notices."""
    heartbeat_write("notices")


@shared_task(name="health.heartbeat_telemetry", may_overlap=True)
def heartbeat_telemetry() -> None:
    """Sign of life of the telemetry queue."""
    heartbeat_write("telemetry")

"""The Celery application: the queues of ``queues.py``, late acknowledgement, no eager mode anywhere."""

import gc
import os
import zlib
from typing import Any

from celery import Celery, signals
from celery.contrib.django.task import DjangoTask
from kombu.entity import Queue

from nfvportal.plugins.priority import FOR_ALARMS, prefer_this_process
from nfvportal.plugins.queues import PREFERRED

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "nfvportal.settings")

from django.conf import settings
from django.db import IntegrityError, InterfaceError, OperationalError, close_old_connections

from nfvportal.plugins.queues import QUEUES
from nfvportal.plugins.registry import registry
from nfvportal.portal.base.broker import VISIBILITY_TIMEOUT_S, VisibilityRenewal, broker_settings
from nfvportal.portal.base.bulk_sql import is_missing_reference, try_lock
from nfvportal.portal.base.django_apps import active_configs

# Left alone, Celery closes the connection to the database before and after every task: under the telemetry of the demo
# twenty new ones a second. This many tasks may share one; Django says when it is too old or broken.
TASKS_PER_CONNECTION = 1_000_000
# After 1, 2, 4 ... 60 s, in all for seven minutes: longer than a database takes to start again.
DATABASE_RETRIES = 12
LONGEST_WAIT_S = 60


class PortalTask(DjangoTask):  # type: ignore[misc]  # Celery has no types
    """A task that keeps its process's connection to the database for the next, as a request of the web process does.

    When the database fails it, it is run again later: nobody else would send it again. What repeats by schedule expires
    meanwhile. A task that collides with the deletion of an object is run once more.

    A scheduled run is skipped while the one before it lasts, unless the task ``may_overlap``. A sweep that a large
    outage slows down would otherwise take all threads of its worker, and do the same work in each.
    """

    may_overlap = False

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        """Run; in a worker, with a connection that is known to be good, or with none yet."""
        if self.request.called_directly or self.request.is_eager:  # perhaps in somebody's transaction
            return self.run(*args, **kwargs)
        close_old_connections()
        try:
            if self.may_overlap or not self.request.get("is_scheduled"):
                return self.run(*args, **kwargs)
            with try_lock(zlib.crc32(self.name.encode())) as is_alone:
                return self.run(*args, **kwargs) if is_alone else None
        except (OperationalError, InterfaceError) as error:
            wait_s = min(2**self.request.retries, LONGEST_WAIT_S)
            raise self.retry(exc=error, countdown=wait_s, max_retries=DATABASE_RETRIES) from error
        except IntegrityError as error:
            if self.request.retries or not is_missing_reference(error):
                raise
            raise self.retry(exc=error, countdown=1) from error
        finally:
            close_old_connections()


def celery_make(**options: Any) -> Celery:
    """Return an application with our broker, queues and schedule, and no tasks yet."""
    made = Celery("nfvportal", task_cls=PortalTask, **options)
    made.conf.update(
        CELERY_DB_REUSE_MAX=TASKS_PER_CONNECTION,
        **broker_settings(settings.CELERY_BROKER_URL),
        broker_connection_retry_on_startup=True,
        # A killed worker's task is back within seconds instead of minutes; a living worker renews its messages.
        broker_transport_options={
            "visibility_timeout": VISIBILITY_TIMEOUT_S,
            # A worker that dies while it redelivers messages blocks all redelivery for this long.
            "unacked_mutex_expire": VISIBILITY_TIMEOUT_S,
            "unacked_restore_interval": 1,
            "unacked_restore_throttle": 1,
            "socket_keepalive": True,
            "health_check_interval": 5,
            "queue_order_strategy": "priority",
        },
        task_queues=[Queue(name) for name in QUEUES],
        task_default_queue="control",
        task_acks_late=True,
        task_reject_on_worker_lost=True,
        task_ignore_result=True,
        task_serializer="json",
        accept_content=["json"],
        worker_prefetch_multiplier=1,
        # A replacement process that is not up by then is killed. On a busy server, the default of 4 s kills them all.
        worker_proc_alive_timeout=60,
        worker_hijack_root_logger=False,
        worker_send_task_events=False,
        timezone="UTC",
        beat_schedule={
            row.task: {
                "task": row.task,
                "schedule": row.every_s,
                "options": {
                    "queue": row.queue,
                    "expires": max(row.every_s, 2),
                    "headers": {"is_scheduled": True},
                },
            }
            for row in registry().schedule
        },
        # The schedule is code: nothing to remember between starts, no file to leave behind.
        beat_scheduler="nfvportal.portal.runtime.scheduler:LeasedScheduler",
        beat_max_loop_interval=1,
    )
    made.steps["consumer"].add(VisibilityRenewal)
    return made


def _prepare_worker(sender: Any, **_: object) -> None:
    """Exempt the loaded code from garbage collection, and collect less often: tasks read thousands of rows."""
    gc.freeze()
    gc.set_threshold(100_000, 10, 10)
    if sender.hostname.startswith(PREFERRED):
        prefer_this_process(FOR_ALARMS)


signals.worker_init.connect(_prepare_worker)
app = celery_make()
app.autodiscover_tasks(lambda: [config.name for config in active_configs()])

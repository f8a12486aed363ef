"""Celery's queues, workers and scheduler, which work only when the test lets them."""

import json
import threading
import time
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from unittest.mock import patch

from django.db import connection, connections
from django.utils import timezone

from nfvportal.celery import app
from nfvportal.plugins.registry import registry
from nfvportal.portal.jobs import runner
from nfvportal.portal.jobs.conditions import Conditions
from nfvportal.portal.jobs.models import Job, JobState

# These are about the portal's own machine.
NOT_SCHEDULED = ("health.", "lab.", "inventory.check_portal")
_sleep = time.sleep


class Stopped(BaseException):
    """Ends a job that still waits when its test is over."""


class JobWorker(threading.Thread):
    """Runs a task that may sleep. It takes turns with the test, so the two never run at once."""

    def __init__(self, work):
        super().__init__(daemon=True)
        self._work, self._error = work, None
        self._own_turn, self._tests_turn = threading.Semaphore(0), threading.Semaphore(0)
        self.wakes_at_s, self.is_over = 0.0, False
        self.start()

    def run(self):
        self._own_turn.acquire()
        try:
            self._work()
        except Stopped:
            pass
        except Exception as error:
            self._error = error
        finally:
            connection.close()
            self.is_over = True
            self._tests_turn.release()

    def sleep(self, seconds):
        self.wakes_at_s = time.time() + seconds
        self._tests_turn.release()
        self._own_turn.acquire()
        if self.is_over:
            raise Stopped

    def resume(self):
        """Let it work until it sleeps or ends."""
        self._own_turn.release()
        self._tests_turn.acquire()
        if self._error:
            raise self._error

    def stop(self):
        self.is_over = True
        self.resume()


class Workers:
    """An error in a task fails the test."""

    def __init__(self, clock):
        self._clock, self._queue, self._jobs = clock, deque(), []
        self._schedule = [row for row in registry().schedule if not row.task.startswith(NOT_SCHEDULED)]
        self._conditions = Conditions(row for row in self._schedule if row.when)
        self._scheduler = ThreadPoolExecutor(1)  # the conditions need a database session of their own

    def send_task(self, name, args=(), kwargs=None, queue="control", countdown=0, **_):
        args, kwargs = json.loads(json.dumps([args, kwargs or {}]))
        self._queue.append((self._clock.now_s + countdown, queue, lambda: app.tasks[name](*args, **kwargs)))

    def schedule(self, since_s):
        """Send, once each, the periodic tasks that have become due and may have work."""
        now_s = self._clock.now_s
        due = [row for row in self._schedule if now_s // row.every_s > since_s // row.every_s]
        conditional = [row.task for row in due if row.when]
        idle = self._scheduler.submit(self._conditions.idle, conditional).result() if conditional else ()
        for row in due:
            if row.task not in idle:
                self.send_task(row.task, queue=row.queue)
        if self._jobs:
            Job.objects.filter(state=JobState.RUNNING).update(heartbeat_at=timezone.now())

    def work(self):
        """Run what is due; return whether there was anything."""
        tasks = [each for each in self._queue if each[0] <= self._clock.now_s]
        for task in tasks:
            self._queue.remove(task)
            _, queue, work = task
            self._clock.tick()
            if queue == "jobs":
                self._jobs.append(JobWorker(work))
            else:
                work()
        awake = [job for job in self._jobs if job.wakes_at_s <= self._clock.now_s]
        for job in awake:
            self._clock.tick()
            job.resume()
        self._jobs = [job for job in self._jobs if not job.is_over]
        return bool(tasks or awake)

    def close(self):
        for job in self._jobs:
            job.stop()
        self._scheduler.submit(connections.close_all).result()
        self._scheduler.shutdown()


def _sleep_by_clock(seconds):
    thread = threading.current_thread()
    (thread.sleep if isinstance(thread, JobWorker) else _sleep)(seconds)


@contextmanager
def held_workers(clock):
    app.loader.import_default_modules()
    workers = Workers(clock)
    with (
        patch.object(app, "send_task", workers.send_task),
        patch.object(time, "sleep", _sleep_by_clock),
        patch.object(runner, "_Heartbeat", lambda *_: nullcontext()),  # ``schedule`` beats instead
    ):
        try:
            yield workers
        finally:
            workers.close()

"""TABLES: the queues of Celery, who works them off, and what belongs where.

A task's queue stands beside the task: in the manifest's ``schedule``, or where it is sent.
"""

from typing import Final

# Worker -> tasks at a time. Three jobs: two long ones still leave room for a fault in the lab or a short change.
WORKERS: Final = {"worker-control": 2, "worker-engine": 2, "worker-jobs": 3, "worker-notices": 12}
# Raises alarms, and gets a larger share of a busy processor.
PREFERRED: Final = "worker-notices"
# Of the last worker's threads, this many may wait for receivers. The others stay free for alarms.
SENDING_THREADS: Final = 8
# What only waits for others' servers does so in threads of one process.
THREADED: Final = frozenset({"worker-notices"})

# Queue -> worker. Only ``jobs`` may hold what takes longer than seconds: it waits for nobody, and nobody waits for it.
QUEUES: Final = {
    "control": "worker-control",  # reactions to events, desired states, sweeps
    "engine": "worker-engine",  # computations that take up to seconds
    "telemetry": "worker-engine",  # samples, roll-ups, retention
    "jobs": "worker-jobs",  # everything that a person starts and watches, see JobKind
    "notices": "worker-notices",  # the path of an alarm, from the event to the notification; no bookkeeping
}

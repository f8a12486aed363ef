"""Celery tasks of notices."""

import threading

from celery import shared_task

from nfvportal.bulk_sql import try_lock
from nfvportal.notices.decisions import notices_write
from nfvportal.notices.services import notice_send, notices_dispatch
from nfvportal.workers.queues import SENDING_THREADS

_sending = threading.BoundedSemaphore(SENDING_THREADS)

SWEEP_LOCK = 0x6E66766E  # "nfvn": slow sweeps must not pile up


@shared_task(name="notices.sweep")
def sweep() -> int:
    """Decide who is told what, then have it sent."""
    with try_lock(SWEEP_LOCK) as is_mine:
        if not is_mine:
            return 0
        notices_write()
        return notices_dispatch()


@shared_task(name="notices.send")
def send(notice_id: int) -> bool:
    """Send one notice. While too many receivers are slow, it waits for the next sweep."""
    if not _sending.acquire(timeout=0.2):
        return False
    try:
        return notice_send(notice_id)
    finally:
        _sending.release()

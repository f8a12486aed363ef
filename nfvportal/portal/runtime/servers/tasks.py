"""Celery loads this module in every worker: one with the wrong keys must not take tasks."""

from celery import signals

from nfvportal.portal.runtime.servers.start import keys_guard


def _guard(**_: object) -> None:
    keys_guard(can_wait=True)


signals.worker_init.connect(_guard)

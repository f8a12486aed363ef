"""Settings of the workers that only a busy server shows."""

from nfvportal.celery import app


def test_a_replacement_process_has_a_minute_to_start():
    assert app.conf.worker_proc_alive_timeout == 60

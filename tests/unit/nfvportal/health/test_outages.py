"""An outage of the database is two lines in the log, however many notice."""

import errno
import logging

import pytest
from django.db import DatabaseError, connection
from django.db.utils import ConnectionHandler
from django.utils.connection import ConnectionProxy

from nfvportal.portal.runtime.health import outages
from nfvportal.portal.web.rest.outages import trouble_words


@pytest.mark.django_db(transaction=True)
def test_an_outage_is_told_when_it_begins_and_when_it_is_over(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(outages, "LOOK_EVERY_S", 0.01)
    silent = outages.OutageFilter()
    passed: list[str] = []
    log = logging.Logger("any")
    log.addFilter(silent)
    log.addFilter(lambda record: bool(passed.append(record.msg)))

    def fail(nowhere: ConnectionHandler, statement: str) -> None:
        try:
            with nowhere["default"].cursor() as cursor:
                cursor.execute(statement)
        except DatabaseError as error:
            log.exception("samples of one device")
            log.warning("a session waits: %s", error)

    away = ConnectionHandler({"default": {**connection.settings_dict, "HOST": "127.0.0.1", "PORT": "1"}})
    with monkeypatch.context() as still:
        still.setattr(outages, "connection", ConnectionProxy(away, "default"))
        for _ in range(3):
            fail(away, "SELECT 1")
        assert [line.partition(":")[0] for line in caplog.messages] == ["the database is unreachable"]
    assert silent.watch is not None
    silent.watch.join(120)
    assert caplog.messages[1:] == ["the database is reachable again; 6 log messages were suppressed"]
    assert passed == []
    here = ConnectionHandler({"default": connection.settings_dict})
    fail(here, "SELECT nonsense")
    here["default"].close()
    assert passed == ["samples of one device", "a session waits: %s"], "what the database answers is told"


def test_a_file_without_room_is_no_internal_error() -> None:
    assert "is full. Free some disk space" in trouble_words(OSError(errno.ENOSPC, "No space left on device"))
    assert not trouble_words(OSError(errno.EACCES, "Permission denied"))

"""What the log says of a database that is away: when that began and when it was over, however many notice."""

import contextlib
import logging
import threading
import time
from typing import Final

from django.db import InterfaceError, OperationalError, connection

logger = logging.getLogger(__name__)
LOOK_EVERY_S: Final = 1.0


def is_away(error: object) -> bool:
    """Whether an error says that the database cannot be reached, starts or stops; one that it answers with does not."""
    if isinstance(error, InterfaceError):  # a closed cursor is a fault of ours
        return "connection already closed" in str(error)
    code = getattr(getattr(error, "__cause__", None), "pgcode", None)
    return isinstance(error, OperationalError) and (code is None or code.startswith("57P"))


class OutageFilter(logging.Filter):
    """Leaves out what is logged because the database is away, and says so once for each outage and process."""

    def __init__(self) -> None:
        super().__init__()
        self._lock = threading.Lock()
        self._left_out_count = 0
        self.watch: threading.Thread | None = None

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether to log a record."""
        errors = [*(record.exc_info or ()), *(record.args if isinstance(record.args, tuple) else ())]
        error = next(filter(is_away, errors), None)
        if error is None:
            return True
        with self._lock:
            self._left_out_count += 1
            if self.watch is not None and self.watch.is_alive():
                return False
            self.watch = threading.Thread(target=self._wait, name="database-outage", daemon=True)
            self.watch.start()
        logger.error("the database is unreachable: %s", str(error).strip())
        return False

    def _wait(self) -> None:
        """Look until the database answers."""
        is_back = False
        while not is_back:
            time.sleep(LOOK_EVERY_S)
            with contextlib.suppress(Exception):  # whatever it is, the next look may do better
                connection.ensure_connection()
                is_back = True
                connection.close()
        count, self._left_out_count = self._left_out_count, 0
        logger.warning("the database is reachable again; %d log messages were suppressed", count)

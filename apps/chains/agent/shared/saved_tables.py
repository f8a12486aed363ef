"""The flow tables that a forwarder leaves for the next one. It gets the file open, since it may be confined."""

import logging
import marshal
from typing import BinaryIO, Final

logger = logging.getLogger(__name__)
# Change it with the layout of any table. A forwarder starts empty from a file of another format.
FORMAT: Final = 1
# By their owner and their name.
Tables = dict[str, dict[str, bytes]]


def tables_save(file: BinaryIO, tables: Tables) -> None:
    """Write tables."""
    try:
        file.truncate(0)
        file.write(marshal.dumps((FORMAT, tables)))
    except OSError as error:
        logger.error("could not save the connection tables: %s", error)


def tables_take(file: BinaryIO) -> Tables:
    """Return the tables, once: after a crash they would be out of date."""
    try:
        file.seek(0)
        content = file.read()
        file.truncate(0)
        version, tables = marshal.loads(content) if content else (FORMAT, {})  # noqa: S302  # only root can write it
    except (OSError, EOFError, ValueError, TypeError) as error:
        logger.error("could not read the saved connection tables: %s", error)
        return {}
    return dict(tables) if version == FORMAT else {}

"""The agent's last log lines, for an administrator of the portal."""

import logging
import re
import time
from collections import deque
from typing import Final

MAX_LINES, MAX_LINE_LENGTH = 300, 400
# Values that are named as secrets, credentials in URLs, and whatever is long and random enough to be a key or token.
_SECRETS: Final = re.compile(
    r"""(?ix)
    ( (?:key|secret|token|password|passphrase|authorization)["']?\s*[=:]\s*(?:bearer\s+|basic\s+)? | bearer\s+ )
    (?:"[^"]*"|'[^']*'|\S+)
    | (://)[^/\s@]+(?=@)
    | [a-z0-9+/]{42,}=+ | (?=[\w+-]*\d)[\w+-]{32,}
    """
)
_lines: deque[str] = deque(maxlen=MAX_LINES)


def without_secrets(text: str) -> str:
    """Return a log line with its secrets replaced.

    >>> without_secrets("wg: private_key=abc failed for https://ada:pw@example.test/")
    'wg: private_key=[removed] failed for https://[removed]@example.test/'
    """
    return _SECRETS.sub(lambda found: f"{found[1] or found[2] or ''}[removed]", text)


class RecentLog(logging.Handler):
    """Keeps what ``recent_lines`` returns."""

    def emit(self, record: logging.LogRecord) -> None:
        """Keep a record's lines."""
        stamp = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(record.created))
        try:
            text = f"{stamp} {record.levelname} {record.name} {self.format(record)}"
        except Exception:
            self.handleError(record)
        else:
            _lines.extend(line[: 10 * MAX_LINE_LENGTH] for line in text.splitlines())


def recent_lines() -> list[str]:
    """Return the lines since the agent's start, oldest first, with times in UTC."""
    lines = (without_secrets(line)[:MAX_LINE_LENGTH] for line in _lines.copy())
    return [re.sub(r"[^ -~]", "?", line) for line in lines]

"""Recordings of real links: when each carried a full frame, as Mahimahi and its relatives write them."""

from itertools import pairwise
from pathlib import Path
from typing import Final

from nfvportal.common.checks import text_of
from nfvportal.common.errors import InvalidInputError

# The 1500 bytes that a recording counts, and the Ethernet header.
FRAME_BYTES: Final = 1_514
TRACE_MAX_BYTES: Final = 20_000_000
TRACE_MAX_MS: Final = 86_400_000


def read_trace(field: str, value: object, directory: Path) -> tuple[int, ...]:
    """Return the times of a recording in ms, ascending.

    Args:
        field: what is told of in errors.
        value: path of a text file with a time in each line, from ``directory`` on.

    Raises:
        InvalidInputError: no such file, or a line that breaks a rule; the message says which.
    """
    path = directory / text_of(field, value, 200, 1)
    try:
        if path.stat().st_size > TRACE_MAX_BYTES:
            raise InvalidInputError(field, f"{path} must be at most {TRACE_MAX_BYTES} bytes")
        lines = path.read_text().splitlines()
    except (OSError, UnicodeDecodeError) as error:
        raise InvalidInputError(field, f"{path} must be a readable text file ({error})") from error
    times_ms = [int(line) if line.isascii() and line.isdigit() and len(line) < 10 else -1 for line in lines]
    for number, (before, time_ms) in enumerate(pairwise([0, *times_ms]), 1):
        if not before <= time_ms <= TRACE_MAX_MS:
            rule = f"a whole number of milliseconds up to {TRACE_MAX_MS}, none less than the one before"
            raise InvalidInputError(field, f"line {number} of {path} must be {rule}")
    if not times_ms or times_ms[-1] == 0:
        raise InvalidInputError(field, f"{path} must end with a time after 0")
    return tuple(times_ms)


def mean_rate_bps(times_ms: tuple[int, ...]) -> int:
    """Return the frame bits per second that a recorded link carries on average."""
    return len(times_ms) * FRAME_BYTES * 8 * 1_000 // times_ms[-1]

"""Durations on server-rendered pages, in the format of ``span`` in ``static/js/format.js``."""

from datetime import timedelta


def duration_text(duration: timedelta | None) -> str:
    """Return a duration in its two largest units; a dash for ``None``.

    >>> [duration_text(timedelta(seconds=seconds)) for seconds in (4, 125, 11520, 187200)]
    ['4 s', '2 min 05 s', '3 h 12 min', '2 d 4 h']
    """
    if duration is None:
        return "–"
    minutes, seconds = divmod(max(0, round(duration.total_seconds())), 60)
    hours, minutes = divmod(minutes, 60)
    days, hours = divmod(hours, 24)
    if days:
        return f"{days} d {hours} h"
    if hours:
        return f"{hours} h {minutes:02} min"
    return f"{minutes} min {seconds:02} s" if minutes else f"{seconds} s"

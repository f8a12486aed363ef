"""Numbers with their units on server-rendered pages, as ``static/js/format.js`` writes them. ``None`` is a dash."""

from typing import Final

NONE: Final = "–"


def count_text(count: float | None) -> str:
    """Return a whole number with commas between thousands."""
    return NONE if count is None else f"{count:,.0f}"


def rate_text(bps: float | None) -> str:
    """Return a bit rate.

    >>> [rate_text(bps) for bps in (0, 4000, 2.5e7, 1.5e9)]
    ['0.0 Mbit/s', '4.0 kbit/s', '25.0 Mbit/s', '1.50 Gbit/s']
    """
    if bps is None:
        return NONE
    if bps >= 1e9:
        return f"{bps / 1e9:.2f} Gbit/s"
    return f"{bps / 1e6:.1f} Mbit/s" if bps >= 1e5 or bps == 0 else f"{bps / 1e3:.1f} kbit/s"


def size_text(size_bytes: float | None) -> str:
    """Return a volume.

    >>> size_text(1500), size_text(2.5e9)
    ('1.5 kB', '2.5 GB')
    """
    if size_bytes is None:
        return NONE
    units = (1e12, "TB"), (1e9, "GB"), (1e6, "MB")
    factor, unit = next((each for each in units if size_bytes >= each[0]), (1e3, "kB"))
    return f"{size_bytes / factor:.1f} {unit}"


def milliseconds_text(time_ms: float | None) -> str:
    """Return a short time.

    >>> [milliseconds_text(each) for each in (0.123, 12.34, 123.4, 12345)]
    ['0.12 ms', '12.3 ms', '123 ms', '12.3 s']
    """
    if time_ms is None:
        return NONE
    if abs(time_ms) >= 10_000:
        return f"{time_ms / 1000:.1f} s"
    digits = 0 if abs(time_ms) >= 100 else 1 if abs(time_ms) >= 1 else 2
    return f"{time_ms:.{digits}f} ms"


def percent_text(ratio: float | None) -> str:
    """Return a ratio in per cent.

    >>> [percent_text(each) for each in (0, 0.0012, 0.5)]
    ['0 %', '0.12 %', '50.0 %']
    """
    if ratio is None:
        return NONE
    digits = 0 if ratio == 0 else 2 if ratio < 0.01 else 1
    return f"{ratio * 100:.{digits}f} %"

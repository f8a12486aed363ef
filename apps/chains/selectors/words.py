"""Labels and units on the pages of chains. A missing value is a dash, never a zero."""

from collections.abc import Iterable
from datetime import datetime
from typing import Final

from django.utils.html import format_html, format_html_join
from django.utils.safestring import SafeString

from nfvportal.portal.web.pages.tables import Badge, cell_html
from nfvportal.portal.web.pages.units import NONE, count_text

FIELDS: Final = {
    "eth_dst": "destination MAC",
    "eth_src": "source MAC",
    "vlan": "VLAN",
    "ip_src": "source IP",
    "ip_dst": "destination IP",
    "ip_proto": "protocol",
    "ip_ttl": "TTL",
    "ip_tos": "DSCP/ECN",
    "ip_id": "IP ID",
    "flow_label": "flow label",
    "src_port": "source port",
    "dst_port": "destination port",
    "tcp_seq": "TCP sequence",
    "tcp_ack": "TCP acknowledgement",
    "tcp_flags": "TCP flags",
    "tcp_window": "TCP window",
    "length": "packet length",
    "rate": "rate",
    "payload": "payload",
}
FLAGS: Final = {
    "terminates": "terminates connections",
    "generates": "generates packets",
    "buffers": "buffers packets",
    "delays": "delays packets",
    "time_dependent": "depends on packet timing",
    "random": "nondeterministic",
    "not_fifo": "may reorder packets",
    "l2_rewrite": "rewrites MAC addresses",
    "ttl_dec": "decrements the TTL",
    "len_change": "changes the length",
    "writes_checksum": "writes checksums",
    "both_ways": "bidirectional",
    "replies": "replies to senders",
}
STATES: Final = {"none": "stateless", "flow": "per-flow state", "shared": "shared state"}
# In the order of the list of chains.
STATUS_BADGES: Final = {
    "failed": Badge("failed"),
    "applying": Badge("running", "applying"),
    "pending": Badge("queued", "pending"),
    "live": Badge("up", "live"),
    "planned": Badge("info", "planned"),
    "draft": Badge("idle", "draft"),
    "removed": Badge("idle", "undeployed"),
}


def latency_text(time_us: float | None) -> str:
    """Return microseconds in a fitting unit.

    >>> [latency_text(each) for each in (0, 12.34, 1234, 123456, 2e7, None)]
    ['0 µs', '12.3 µs', '1.23 ms', '123 ms', '20.0 s', '–']
    """
    if time_us is None:
        return NONE
    if time_us >= 1e7:
        return f"{time_us / 1e6:.1f} s"
    if time_us >= 1e3:
        return f"{time_us / 1e3:.{0 if time_us >= 1e5 else 2}f} ms"
    return f"{time_us:.{0 if time_us >= 100 or time_us == 0 else 1}f} µs"


def predicted_text(time_us: float | None) -> str:
    """Return a predicted latency, which is ``None`` if a queue grows without end."""
    return "overloaded" if time_us is None else latency_text(time_us)


def packet_rate_text(rate_pps: float | None) -> str:
    """Return a packet rate.

    >>> packet_rate_text(1234567), packet_rate_text(2)
    ('1,234,567 packets/s', '2.0 packets/s')
    """
    if rate_pps is None:
        return NONE
    return f"{rate_pps:,.{1 if rate_pps < 10 else 0}f} packets/s"


def bytes_text(size_bytes: float | None) -> str:
    """Return the size of a packet."""
    return NONE if size_bytes is None else f"{count_text(size_bytes)} B"


def target_text(target_ms: float | None) -> str:
    """Return a latency target as the user entered it."""
    return "no target" if target_ms is None else f"{target_ms:.12g} ms"


def target_badge(p99_us: float | None, target_us: float | None) -> Badge:
    """Return whether a latency meets its target."""
    if p99_us is None:
        return Badge("failed", "overloaded")
    if target_us is None:
        return Badge("idle", "no target")
    target = latency_text(target_us)
    return Badge("ok", f"within {target}") if p99_us <= target_us else Badge("failed", f"above {target}")


def change_text(before: float | None, after: float | None) -> str:
    """Return a relative change; nothing if it is undefined.

    >>> [change_text(*each) for each in ((100, 57), (0, 5), (42.41, 42.4), (100, 105.5))]
    ['−43 %', '', '±0 %', '+5.5 %']
    """
    if not before or after is None:
        return ""
    percent = abs(after - before) / before * 100
    if percent < 0.05:
        return "±0 %"
    return f"{'−' if after < before else '+'}{percent:.{0 if percent >= 10 else 1}f} %"


def fields_text(fields: Iterable[str]) -> str:
    """Return the names of packet fields."""
    return ", ".join(FIELDS.get(name, name) for name in fields)


def nf_name(instance: object) -> str:
    """Return the name in its chain of what agents call ``CHAIN/NF``."""
    return str(instance or "").rpartition("/")[2]


def when_and_who(at: datetime, user: str) -> list[object]:
    """Return the cell that dates a change."""
    return [at, f"by {user}" if user else ""]


def lines_html(lines: Iterable[object], css_class: str = "") -> SafeString:
    """Return contents of a cell, each on its own line."""
    return format_html_join(
        "", '<div class="{}">{}</div>', ((css_class, cell_html(each)) for each in lines if each)
    )


def action_html(action: str, value: object, text: str, about: str) -> SafeString:
    """Return a button for the page's script; ``about`` completes its name for screen readers."""
    return format_html(
        '<button class="button button-small" type="button" data-chain-action="{}" value="{}">'
        '{}<span class="visually-hidden"> {}</span></button>',
        *(action, value, text, about),
    )

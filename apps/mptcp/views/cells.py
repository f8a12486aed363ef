"""How the pages show connections, evidence and block rules."""

import math
from collections.abc import Iterable
from typing import Final

from django.template.defaultfilters import pluralize
from django.urls import reverse
from django.utils.html import format_html, format_html_join
from django.utils.safestring import SafeString

from apps.mptcp.formats.coverage import coverage_ratio
from apps.mptcp.mapping import tokens_text
from apps.mptcp.models import Connection, Verdict
from nfvportal.portal.web.pages.tables import Badge, Button
from nfvportal.portal.web.pages.units import NONE, percent_text

EVIDENCE: Final = {
    "token": "MP_JOIN token",
    "key": "same key",
    "idsn": "initial DSN",
    "data_fin": "same DATA_FIN",
    "both_spaces": "DSN overlap, both directions",
    "one_space_64": "DSN overlap, one direction",
    "aligned_32": "32-bit DSN alignment",
    "equal_32": "same 32-bit DSN",
}
HARD_EVIDENCE: Final = "token"  # a join proves that it knows both keys; sequence numbers can be chosen


def counted(count: int, noun: str) -> str:
    """Return a number with its noun, such as ``2 alarms``."""
    return f"{count:,} {noun}{pluralize(count)}"


def wrapped(text: str) -> SafeString:
    """Return a user's text, which may be one long word."""
    return format_html('<span class="name">{}</span>', text)


def ends_html(source: object, destination: str, arrow: str = "→") -> SafeString:
    """Return two endpoints, one above the other."""
    return format_html(
        '<span class="ends number"><span>{}</span><span class="small">{} {}</span></span>',
        *(source, arrow, destination),
    )


def connection_link(row: Connection) -> SafeString:
    """Return a connection's endpoints as a link to its page."""
    url = reverse("mptcp-connection-page", args=[row.pk])
    return format_html('<a href="{}">{}</a>', url, ends_html(row.client, row.server))


def state_badge(state: str, *, is_blocked: bool = False) -> Badge:
    """Return the state of a connection or a subflow."""
    if is_blocked:
        return Badge("alarm", "blocked")
    return Badge("live" if state == "active" else "idle", state)


def connection_badge(row: Connection) -> Badge:
    """Return the state of a row of ``connection_list``."""
    return state_badge(row.state, is_blocked=getattr(row, "is_blocked", False))


def confidence_text(row: Connection) -> str:
    """Return the confidence, which is never rounded up to certainty."""
    if row.subflow_count < 2:
        return NONE
    if row.confidence > 0.9999:
        return "> 99.99 %"
    return percent_text(math.floor(row.confidence * 1000) / 1000)


def coverages(row: Connection) -> list[float]:
    """Return the coverage of each direction that has an estimate."""
    ratios = map(coverage_ratio, (row.coverage_ab, row.coverage_ba))
    return [ratio for ratio in ratios if ratio is not None]


def coverage_text(row: Connection) -> str:
    """Return the coverage of both directions."""
    return " / ".join(map(percent_text, coverages(row)))


def tokens_html(row: Connection) -> SafeString:
    """Return the tokens, as ``ss -M`` shows them."""
    return format_html('<span class="tokens">{}</span>', " ".join(tokens_text(row.tokens)) or NONE)


def evidence_tags(kinds: Iterable[str]) -> SafeString:
    """Return a tag for each kind of evidence; empty if there is none."""
    tags = format_html_join("", '<span class="tag" title="{} evidence">{} {}</span>', map(_tag, kinds))
    return format_html('<span class="tags">{}</span>', tags) if tags else tags


def _tag(kind: str) -> tuple[str, str, str]:
    strength, mark = ("hard", "◆") if kind == HARD_EVIDENCE else ("statistical", "◇")
    return strength, mark, EVIDENCE.get(kind, kind.replace("_", " "))


def rule_reason(rule: Verdict) -> SafeString:
    """Return why a block rule was made."""
    return wrapped(f"{rule.reason} (forced)" if rule.is_forced else rule.reason)


def unblock_button(rule: Verdict, *, can_operate: bool) -> Button | None:
    """Return the button that ends a block rule, if the user can end it."""
    if rule.ended_at or not can_operate:
        return None
    return Button("Unblock", "POST", f"/api/v1/mptcp/block-rules/{rule.pk}/unblock/", about=rule.subject)

"""Hands one message to Apprise in a process of its own, which can be ended whatever the other end does.

Run as ``python -m nfvportal.portal.notices.apprise_child``.
On standard input: ``{"address": ..., "title": ..., "text": ...,
"type": ..., "key": ...}``; without a title nothing is sent, and ``key`` names the alert at a pager. On standard output:
``{"service": ..., "shown": ..., "error": ...}``; ``service`` is empty for an address that Apprise does not know.
"""

import json
import logging
import sys
from typing import Final

from apprise import Apprise, AppriseAsset, NotifyBase, NotifyFormat, NotifyType, OverflowMode

from nfvportal.portal.notices.addresses import without_path
from nfvportal.portal.notices.markup import as_plain_text, plugin_of
from nfvportal.portal.notices.pagers import alert_close, alert_select, closes_by_alias

REASON: Final = "Socket Exception: "  # Apprise says the most useful thing of mail at the level of debugging
# These reject a long message, and escapes add length. When Apprise splits one, it cuts a long title short.
LIMITED: Final = frozenset({"discord", "fluxer", "guilded"})
TITLE_LENGTH_MAX: Final = 200


class Complaints(logging.Handler):
    """Keeps what Apprise complains of; what others answered stays unsaid."""

    def __init__(self) -> None:
        super().__init__(logging.DEBUG)
        self.lines: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        """Keep warnings and reasons."""
        text = record.getMessage()
        if record.levelno >= logging.WARNING or text.startswith(REASON):
            self.lines.append(without_path(text.removeprefix(REASON)))


def _send(service: NotifyBase, asked: dict[str, str], complaints: Complaints) -> str:
    """Send the notification; return the error, empty on success."""
    title, text = as_plain_text(service, asked["title"], asked["text"])
    kind = NotifyType(asked["type"])
    alert_select(service, asked["key"], text, is_resolved=kind == NotifyType.SUCCESS)
    if closes_by_alias(service):
        return alert_close(service, text)
    if plugin_of(service) in LIMITED and service.overflow_mode == OverflowMode.UPSTREAM:
        service.overflow_mode = OverflowMode.SPLIT
        if len(title) > TITLE_LENGTH_MAX:
            title, text = as_plain_text(service, "", f"{asked['title']}\n{asked['text']}")
    is_sent = Apprise(service, asset=service.asset).notify(text, title, kind, body_format=NotifyFormat.TEXT)
    return "" if is_sent else "; ".join(complaints.lines) or "delivery failed"


def main() -> None:
    """Answer one request."""
    asked = json.load(sys.stdin)
    complaints = Complaints()
    logger = logging.getLogger("apprise")
    logger.setLevel(logging.DEBUG)
    logger.addHandler(complaints)
    asset = AppriseAsset(app_id="nfvportal", app_desc="nfvportal", image_url_mask="", image_url_logo="")
    service = Apprise.instantiate(asked["address"], asset=asset)
    answer = {"service": "", "shown": "", "error": "; ".join(complaints.lines)}
    if isinstance(service, NotifyBase):
        shown = service.url(privacy=True)  # type: ignore[no-untyped-call]
        answer = {"service": str(service.service_name), "shown": str(shown), "error": ""}
        if asked.get("title"):
            answer["error"] = _send(service, asked, complaints)
    json.dump(answer, sys.stdout)


if __name__ == "__main__":
    main()

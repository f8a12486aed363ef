"""Hands one message to Apprise in a process of its own, which can be ended whatever the other end does.

Run as ``python -m nfvportal.notices.apprise_child``. On standard input: ``{"address": ..., "title": ..., "text": ...,
"type": ...}``; without a title nothing is sent. On standard output: ``{"service": ..., "shown": ..., "error": ...}``;
``service`` is empty for an address that Apprise does not know.
"""

import json
import logging
import sys
from typing import Final

from apprise import Apprise, AppriseAsset, NotifyBase, NotifyFormat

REASON: Final = "Socket Exception: "  # Apprise says the most useful thing of mail at the level of debugging


class Complaints(logging.Handler):
    """Keeps what Apprise complains of; what others answered stays unsaid."""

    def __init__(self) -> None:
        super().__init__(logging.DEBUG)
        self.lines: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        """Keep warnings and reasons."""
        text = record.getMessage()
        if record.levelno >= logging.WARNING or text.startswith(REASON):
            self.lines.append(text.removeprefix(REASON))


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
            apprise = Apprise(service, asset=asset)
            is_sent = apprise.notify(
                asked["text"], asked["title"], asked["type"], body_format=NotifyFormat.TEXT
            )
            answer["error"] = "" if is_sent else "; ".join(complaints.lines) or "delivery failed"
    json.dump(answer, sys.stdout)


if __name__ == "__main__":
    main()

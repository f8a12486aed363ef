"""Keeps the text of a notification from being read as mentions, links or formatting.

Names and descriptions come from users and devices. Apprise escapes the body for a service that it knows to render
Markdown or HTML. It leaves mentions and separate titles alone, and takes some Markdown chats for plain text.
"""

import re
from typing import Final

from apprise import NotifyBase, NotifyFormat

# The sets hold the names of Apprise's plugins.
# Mail and interfaces for programs, which have no mentions. SMS services are recognised by their phone numbers.
VERBATIM: Final = frozenset({
    "acs", "brevo", "email", "mailersend", "mailgun", "office365", "postmark", "resend", "sendgrid", "sendpulse",
    "ses", "smtp2go", "sparkpost", "amqp", "custom_form", "custom_json", "custom_xml", "mqtt", "rsyslog", "sns",
    "syslog",
})  # fmt: skip
# These render Markdown in what Apprise sends as plain text, or in the title.
MARKDOWN: Final = frozenset(
    {"discord", "fluxer", "guilded", "mattermost", "nextcloudtalk", "revolt", "ryver", "workflows"}
)
# These have formatting but no escape character.
WITHOUT_ESCAPES: Final = frozenset({"google_chat", "slack", "zulip"})

ZERO_WIDTH_SPACE: Final = "\u200b"
# Inside @name, <!here>, <users/all>, <b>, <URL|label>, [label](URL) and &#64;.
_BREAKS: Final = re.compile(r"(?<=@)(?=\S)|(?<=<)(?=[!@#/A-Za-z])|(?<=\])(?=\()|(?<=&)(?=#?\w+;)")
# Not . and -, which Apprise escapes too: Discord would keep their backslashes in the link to the portal.
_MARKDOWN_SYNTAX: Final = re.compile(r"[\\*_~`\[\]<>|#$]|^[-=](?=[-= ]*$)", re.MULTILINE)
_OPENS_SPAN: Final = re.compile(r"(?<![^\W_])_+(?=\S)|[*~]+(?=\S)|`")
_LOOKALIKES: Final = str.maketrans("*_~`", "\u2217\uff3f\u223c\u02cb")


def plugin_of(service: NotifyBase) -> str:
    """Return the name of a service's plugin, which unlike its URL scheme is the same with and without TLS."""
    return type(service).__module__.removeprefix("apprise.plugins.").partition(".")[0]


def as_plain_text(service: NotifyBase, title: str, body: str) -> tuple[str, str]:
    """Return the title and body to give Apprise as ``NotifyFormat.TEXT``, so that the service shows them literally."""
    plugin = plugin_of(service)
    title = " ".join(title.split())
    if plugin in VERBATIM or "target_phone" in service.template_tokens:
        return title, body
    title, body = (_BREAKS.sub(ZERO_WIDTH_SPACE, text) for text in (title, body))
    if plugin in WITHOUT_ESCAPES:
        return _without_spans(title), _without_spans(body)
    if plugin in MARKDOWN:
        if service.resolve_format(NotifyFormat.TEXT) == NotifyFormat.TEXT:
            return _escaped(title), _escaped(body)
        if service.title_maxlen > 0:  # otherwise Apprise escapes the title with the body
            return _escaped(title), body
    return title, body


def _escaped(text: str) -> str:
    return _MARKDOWN_SYNTAX.sub(r"\\\g<0>", text)


def _without_spans(text: str) -> str:
    """Replace the markers that could open a formatted span by similar characters; ``eth_0`` stays as it is."""
    return _OPENS_SPAN.sub(lambda found: found[0].translate(_LOOKALIKES), text)

"""What Apprise sends to pagers and chats. Its requests go to a server on the loopback instead of the real service."""

import io
import json
import logging
import re
import sys
import uuid
from contextlib import redirect_stdout
from datetime import timedelta
from html import unescape
from urllib.parse import parse_qs, urlsplit

import pytest
from django.utils import timezone
from markdown_it import MarkdownIt
from requests.adapters import HTTPAdapter

from nfvportal.portal.alarms.models import Incident
from nfvportal.portal.notices import apprise_child, services
from nfvportal.portal.notices.models import Notice, Recipient
from tests.support.receivers import Listener, text_of
from tests.support.receivers import listener as listener
from tests.support.receivers import mailbox as mailbox

pytestmark = pytest.mark.django_db
TOKEN = "a1b2c3d4e5f6a1b2c3d4e5f6a1b2c3d4"
USERS_TEXT = (
    "@channel @everyone @room @**all** x@123 <!here> <@U1> <users/all> <at>ann</at> &#64;here <b>bold</b> "
    "*one* **two** _three_ ~~four~~ `five` [six](https://example.org) <https://example.org|seven> eth_0"
)
LINK = "https://portal-1.example.net/alarms/"
INVISIBLE = "\u200b"


class Service:
    """Stands in for every service: ``requests`` holds the URL that was meant, and the body that arrived."""

    def __init__(self, listener: Listener) -> None:
        self.listener = listener
        self.urls: list[str] = []

    @property
    def requests(self):
        bodies = [body.decode() for _, body in self.listener.got]
        parsed = [json.loads(body) if body.startswith("{") else parse_qs(body) for body in bodies]
        return list(zip(self.urls, parsed, strict=True))


@pytest.fixture
def service(listener, monkeypatch):
    made = Service(listener)
    send = HTTPAdapter.send

    def redirected(adapter, request, **options):
        made.urls.append(request.url)
        request.url = listener.url
        listener.answers = listener.answers or [200]
        response = send(adapter, request, **{**options, "proxies": {}})
        response._content = b"ok" if "hooks.slack.com" in made.urls[-1] else b'{"requestId": "r-1"}'
        return response

    def in_this_process(**asked):
        monkeypatch.setattr(sys, "stdin", io.StringIO(json.dumps(asked)))
        monkeypatch.setattr(logging.getLogger("apprise"), "handlers", [])
        with redirect_stdout(io.StringIO()) as out:
            apprise_child.main()
        return json.loads(out.getvalue())

    monkeypatch.setattr(HTTPAdapter, "send", redirected)
    monkeypatch.setattr(services, "_apprise", in_this_process)
    return made


def recipient_make(address, name="noc"):
    return Recipient.objects.create(name=name, address=address, service="any")


def incident_make():
    return Incident.objects.create(opened_at=timezone.now(), active_at=timezone.now())


def send(recipient, incident, what="opened", **fields):
    values = {"severity": "critical", "title": f"Title when {what}", "text": "Details", **fields}
    notice = Notice.objects.create(
        recipient=recipient, incident=incident, what=what, retry_at=timezone.now(), **values
    )
    services.notice_send(notice.pk)
    notice.refresh_from_db()
    return notice


def key_and_action(url, body):
    """Return the alert that a request is about, and whether it ends that alert."""
    if closed := re.search(r"/v2/alerts/([^/]+)/close\?identifierType=alias$", url):
        return closed[1], True
    (key,) = re.findall(r"nfvportal-\d[\w-]+", json.dumps(body))
    ends = {"resolve", "resolved", "close", "closed", "recovery"}
    return key, any(str(value).lower() in ends for value in body.values())


@pytest.mark.parametrize(
    "address",
    [
        f"pagerduty://{TOKEN}@{TOKEN}",
        f"opsgenie://{TOKEN}",
        f"opsgenie://{TOKEN}/#noc?region=eu&entity=wan",
        f"jira://{TOKEN}",
        f"victorops://routing@{TOKEN}",
        f"goalert://127.0.0.1/{uuid.UUID(TOKEN)}",
        f"firehydrant://{TOKEN}",
        f"ilert://{TOKEN}",
        f"squadcast://{TOKEN}",
        f"incidentio://{TOKEN[:26].upper()}/{TOKEN}",
        f"signl4://{TOKEN}",
    ],
    ids=lambda address: address.partition(":")[0],
)
def test_an_incident_is_one_alert_that_its_recovery_ends(service, address):
    recipient, first, second = recipient_make(address), incident_make(), incident_make()
    for incident, what in [(first, "opened"), (second, "opened"), (first, "grown"), (first, "over")]:
        assert send(recipient, incident, what).error == ""
    sent = [key_and_action(*request) for request in service.requests]
    one, other = sent[0][0], sent[1][0]
    assert one != other
    assert sent == [(one, False), (other, False), (one, False), (one, True)]
    assert len({urlsplit(url).hostname for url in service.urls}) == 1


@pytest.mark.parametrize("address", [f"pagerduty://{TOKEN}@{TOKEN}", f"opsgenie://{TOKEN}"])
@pytest.mark.parametrize("what", ["opened", "over"])
def test_a_retry_repeats_the_request(service, address, what):
    service.listener.answers = [503]
    notice = send(recipient_make(address), incident_make(), what)
    assert "503" in notice.error
    Notice.objects.update(retry_at=timezone.now())
    assert services.notice_send(notice.pk)
    failed, repeated = service.requests
    assert failed == repeated


def test_keys_differ_between_recipients_and_for_a_reused_incident_id(service):
    address = f"pagerduty://{TOKEN}@{TOKEN}?dedup=lab"
    recipient, incident = recipient_make(address), incident_make()
    send(recipient, incident)
    send(recipient_make(address, "escalation"), incident)
    # As after restoring a backup.
    Notice.objects.all().delete()
    Incident.objects.update(opened_at=incident.opened_at + timedelta(hours=1))
    send(recipient, incident)
    keys = {body["dedup_key"] for _, body in service.requests}
    assert len(keys) == 3
    assert all(key.startswith("lab-") for key in keys)


def test_a_long_incident_fits_pagerduty_and_discord(service):
    text = "\n".join(f"- site_{number}: {'down ' * 50}" for number in range(10))
    send(recipient_make(f"pagerduty://{TOKEN}@{TOKEN}?overflow=split"), incident_make(), text=text)
    [(_, body)] = service.requests
    assert len(body["payload"]["summary"]) <= 1024
    assert "site_9" in body["payload"]["custom_details"]["text"]
    send(recipient_make(f"discord://1/{TOKEN}", "chat"), incident_make(), text=text)
    parts = [body["content"] for _, body in service.requests[1:]]
    assert max(map(len, parts)) <= 2000
    assert "".join(parts).count("down") == 500


def test_a_test_reaches_opsgenie(service):
    assert send(recipient_make(f"opsgenie://{TOKEN}"), None, "test", severity="test").error == ""
    [(url, body)] = service.requests
    assert (url, body["message"]) == ("https://api.opsgenie.com/v2/alerts", "Title when test")


def texts_in(value):
    if isinstance(value, str):
        return [value] if "eth" in value and "seven" in value else []
    children = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return [text for child in children for text in texts_in(child)]


def as_markdown(text):
    """Return what a Markdown client shows, having checked that it applies no inline formatting."""
    blocks = MarkdownIt("commonmark").enable("strikethrough").parse(text)
    tokens = [token for block in blocks for token in block.children or ()]
    assert {token.type for token in tokens} <= {"text", "softbreak"}, text
    return " ".join(token.content for token in tokens)


def as_html(text):
    text = re.sub(r"^<b>(Critical.*?)</b>|<br ?/?>|</?h1>", r"\1", text, flags=re.DOTALL)
    assert "<" not in text
    return unescape(text).replace("\xa0", " ")


def as_chat_markup(text):
    """For the dialects that have no escape character: nothing may open a span."""
    assert not re.search(r"(?<![^\W_])[*_~`]+[a-z]|<[!@a-z]|\]\(", text), text
    return unescape(text).replace("\\", "").translate(str.maketrans("\u2217\uff3f\u223c\u02cb", "*_~`"))


SLACK = "slack://T1JJ3T3L2/A1BRTD4JD/TIiajkdnlazkcOXrIdevi7FQ"
TELEGRAM = "tgram://123456789:abcdefg_hijklmnop/100"
CHATS = {
    "slack": (SLACK, as_chat_markup),
    "slack markdown": (f"{SLACK}?format=markdown", as_chat_markup),
    "google chat": ("gchat://workspace/key/token", as_chat_markup),
    "zulip": (f"zulip://bot@example/{TOKEN}", as_chat_markup),
    "mattermost": (f"mmost://127.0.0.1/{TOKEN}", as_markdown),
    "rocket.chat": (f"rocket://{TOKEN}/{TOKEN}@127.0.0.1/#noc?mode=webhook", as_markdown),
    "teams": (f"workflows://127.0.0.1/{TOKEN}/{TOKEN}", as_markdown),
    "webex": (f"wxteams://{TOKEN * 3}", as_markdown),
    "discord": (f"discord://1/{TOKEN}", as_markdown),
    "discord embeds": (f"discord://1/{TOKEN}?format=markdown&fields=no", as_markdown),
    "telegram": (TELEGRAM, as_html),
    "telegram markdown": (f"{TELEGRAM}?format=markdown&mdv=2", lambda text: re.sub(r"\\(.)", r"\1", text)),
    "matrix": (f"matrix://user:{TOKEN}@127.0.0.1?mode=matrix", str),
    "matrix html": (f"matrix://user:{TOKEN}@127.0.0.1?mode=matrix&format=html", as_html),
}


@pytest.mark.parametrize("chat", CHATS)
def test_users_text_stays_text_in_chats(service, chat):
    address, shown_as = CHATS[chat]
    notice = send(recipient_make(address), incident_make(), title=USERS_TEXT, text=f"- {USERS_TEXT}\n{LINK}")
    assert notice.error == ""
    bodies = [body for _, body in service.requests]
    shown = " ".join(shown_as(text) for text in texts_in(bodies))
    assert not re.search(r"@[\w*]|<[!@]|<users|<at>", shown), "a mention"
    assert shown.replace(INVISIBLE, "").count(USERS_TEXT) == 2, "the title and the text"
    assert "mention" not in json.dumps(bodies)


@pytest.mark.parametrize("chat", ["slack", "zulip", "mattermost", "discord", "telegram", "matrix"])
def test_the_link_to_the_portal_stays_intact(service, chat):
    send(recipient_make(CHATS[chat][0]), incident_make(), text=f"- eth_0 is down.\n{LINK}")
    assert LINK in str(service.requests[0][1])


def test_machines_get_the_text_unchanged(service):
    send(recipient_make("json://127.0.0.1"), incident_make(), text=USERS_TEXT)
    assert service.requests[0][1]["message"] == USERS_TEXT


@pytest.mark.parametrize("options", ["", "&format=html"])
def test_users_text_stays_text_in_mail(mailbox, service, options):
    title = "Ulm\r\nBcc: eve@example.org"
    send(recipient_make(mailbox.address + options), incident_make(), title=title, text=USERS_TEXT)
    [mail] = mailbox.mails
    assert (mail["Subject"], mail["Bcc"]) == ("Critical: Ulm Bcc: eve@example.org", None)
    if options:
        assert as_html(mail.get_body(("html",)).get_content()).strip() == USERS_TEXT
    else:
        assert (mail.get_content_type(), text_of(mail).strip()) == ("text/plain", USERS_TEXT)

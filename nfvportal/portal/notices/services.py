"""Writes of notices: who is told, when nobody is, and what is sent."""

import json
import logging
import subprocess
import sys
from collections.abc import Iterable, Mapping
from datetime import timedelta
from typing import Any, Final
from urllib.parse import unquote

from django.contrib.auth.models import AbstractBaseUser, AnonymousUser
from django.db import models, transaction
from django.utils import timezone

from nfvportal.celery import app
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import sites_of
from nfvportal.portal.accounts.fields import LostSecret
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.inventory.services import model_errors_raised, with_fields
from nfvportal.portal.notices.addresses import origin_of
from nfvportal.portal.notices.models import Notice, Recipient, Silence, What
from nfvportal.portal.notices.webhooks import CLAIM, retry_at, webhook_check, webhook_post

logger = logging.getLogger(__name__)
WEBHOOK: Final = "signed webhook"
SECRET_LENGTH_MIN: Final = 16
APPRISE_WITHIN_S: Final = 30
DISPATCHED_AT_ONCE: Final = 1000
GIVE_UP_AFTER: Final = timedelta(days=1)
UNREACHABLE: Final = "notices.not_taken"
TYPES: Final = {"critical": "failure", "warning": "warning", "resolved": "success", "test": "info"}
Actor = AbstractBaseUser | AnonymousUser


def address_set(recipient: Recipient, *, address: str, secret: str) -> None:
    """Give a recipient an address, an empty one leaves what it has; nothing is saved or sent.

    Args:
        address: of Apprise, or ``https://`` for a signed webhook.
        secret: signs webhooks.

    Raises:
        InvalidInputError: of the field ``address`` or ``secret``.
    """
    if not address:
        if isinstance(recipient.address, LostSecret):
            raise InvalidInputError("address", LostSecret.ADVICE)
        if not recipient.address:
            raise InvalidInputError(
                "address", "is required, e.g. mailtos://USER:PASSWORD@mail.example.net?to=noc@example.net"
            )
        if not secret:
            return
    address = address or recipient.address
    known = _apprise(address=address)
    if known["service"]:
        recipient.service, recipient.address_shown = known["service"], unquote(origin_of(known["shown"]))
    elif address.startswith(("http://", "https://")):
        try:
            webhook_check(address)
        except InvalidInputError as error:
            raise InvalidInputError("address", error.limit) from error
        if len(secret or recipient.secret) < SECRET_LENGTH_MIN:
            raise InvalidInputError(
                "secret", f"must have at least {SECRET_LENGTH_MIN} characters for a webhook"
            )
        recipient.service, recipient.address_shown = WEBHOOK, origin_of(address)
    else:
        raise InvalidInputError(
            "address", f"is neither an Apprise URL nor a webhook URL: {known['error'][:200]}"
        )
    recipient.address, recipient.secret = address, secret or recipient.secret or ""  # not a lost one


@recorded("recipient")
def recipient_save(*, recipient: Recipient, sites: Iterable[Site] | None, actor: Actor) -> Recipient:
    """Create or change a recipient that has its address; ``sites=None`` leaves them as they are.

    What still waits for one that is switched off is given up.
    """
    _save(recipient)
    if sites is not None:
        recipient.sites.set(sites)
    if not recipient.is_active:
        recipient.notices.filter(retry_at__isnull=False).update(retry_at=None, error="recipient deactivated")
        alarm_clear(kind=UNREACHABLE, key=f"recipient:{recipient.pk}")
    return recipient


@recorded("silence")
def silence_save(silence: Silence, fields: Mapping[str, Any], actor: Actor) -> Silence:
    """Create or change a silence.

    Raises:
        InvalidInputError: a field breaks its limit, or the actor is limited to other sites.
    """
    with_fields(silence, fields)
    sites = sites_of(actor)
    if sites is not None and silence.site_id not in sites:
        raise InvalidInputError("site", "must be one of the sites that your account is restricted to")
    silence.created_by = silence.created_by or actor.get_username()
    _save(silence)
    return silence


@recorded("entity")
def entity_delete(entity: Recipient | Silence, actor: Actor) -> None:
    """Delete a recipient with the messages it got, or a silence."""
    if isinstance(entity, Recipient):
        alarm_clear(kind=UNREACHABLE, key=f"recipient:{entity.pk}")
    entity.delete()


def recipient_test(*, recipient: Recipient, actor: Actor) -> Notice:
    """Send a message that says it is a test; it is tried once."""
    with transaction.atomic():
        notice = Notice.objects.create(
            recipient=recipient,
            what=What.TEST,
            severity="test",
            title="Test notification from nfvportal",
            text=f"{actor.get_username()} requested this test. No action is needed.",
            retry_at=timezone.now(),
        )
        transaction.on_commit(lambda: notice_dispatch(notice.pk), robust=True)
    return notice


def notices_dispatch() -> int:
    """Hand what is due to the workers; return how much."""
    due = Notice.objects.filter(retry_at__lte=timezone.now()).order_by("id").values_list("pk", flat=True)
    for pk in due[:DISPATCHED_AT_ONCE]:
        notice_dispatch(pk)
    return len(due)


def notice_dispatch(pk: int) -> None:
    """Ask a worker to send a notice; should the message be lost, the next sweep asks again."""
    app.send_task("notices.send", kwargs={"notice_id": pk}, queue="notices", retry=False, expires=30)


def notice_send(pk: int) -> bool:
    """Send a notice unless somebody else does; return whether it was taken now.

    The row is marked before and after, the network lies between: a worker that dies leaves it to the next, after
    ``CLAIM``. Who was killed between the receiver's answer and the second mark sends again, with the same ``id``.
    """
    now = timezone.now()
    if not Notice.objects.filter(pk=pk, retry_at__lte=now).update(retry_at=now + CLAIM):
        return False
    notice = Notice.objects.select_related("recipient", "incident").get(pk=pk)
    try:
        error = notice.recipient.problem or _deliver(notice)
    except Exception as bug:  # else it would be tried for ever without an alarm, and block the later ones
        logger.exception("sending notification %d failed", pk)
        error = f"internal error ({type(bug).__name__}); see the worker log"
    rows = Notice.objects.filter(pk=pk)
    if not error:
        rows.update(sent_at=timezone.now(), retry_at=None, error="")
        alarm_clear(kind=UNREACHABLE, key=f"recipient:{notice.recipient_id}")
        return True
    failure_count = notice.failure_count + 1
    is_given_up = notice.what == What.TEST or now - notice.created_at > GIVE_UP_AFTER
    rows.update(
        failure_count=failure_count,
        retry_at=None if is_given_up else retry_at(failure_count),
        error=error[:300],
    )
    if notice.what != What.TEST:
        name = notice.recipient.name
        alarm_report(
            kind=UNREACHABLE,
            key=f"recipient:{notice.recipient_id}",
            subject=name,
            words=f"Cannot deliver notifications to {name}: {error[:300]}. Check the address, then send a test.",
        )
    return False


def _deliver(notice: Notice) -> str:
    """Send a message; return why it was not taken, empty when it was."""
    recipient = notice.recipient
    word = notice.event if notice.what == What.OVER else notice.severity
    if recipient.service == WEBHOOK:
        body = {
            "id": notice.pk,
            "event": notice.event,
            "incident": notice.incident_id,
            "severity": notice.severity,
            "title": notice.title,
            "text": notice.text,
            "affected": notice.felt_by,
            "created_at_s": notice.created_at.timestamp(),
        }
        return webhook_post(recipient.address, recipient.secret, json.dumps(body).encode())
    title = notice.title if notice.what == What.TEST else f"{word.capitalize()}: {notice.title}"
    message = {"title": title, "text": notice.text, "type": TYPES[word], "key": _alert_key(notice)}
    return _apprise(address=recipient.address, **message)["error"]


def _alert_key(notice: Notice) -> str:
    """Return the name of a notification's alert at a pager: the same for all notifications of one incident.

    The time distinguishes equal IDs of two portals, or from before and after a restore. The recipient is included so
    that an escalation to the same service pages again.
    """
    if notice.incident is None:
        return f"nfvportal-test-{notice.pk}-{notice.created_at:%Y%m%d%H%M%S}"
    return f"nfvportal-{notice.incident_id}-{notice.recipient_id}-{notice.incident.opened_at:%Y%m%d%H%M%S%f}"


def _apprise(**asked: str) -> dict[str, str]:
    """Ask Apprise, in a process that is ended in time; see ``apprise_child.py``."""
    nothing = {"service": "", "shown": ""}
    try:
        done = subprocess.run(
            [sys.executable, "-m", "nfvportal.portal.notices.apprise_child"],
            input=json.dumps(asked),
            capture_output=True,
            text=True,
            timeout=APPRISE_WITHIN_S,
            check=True,
        )
    except subprocess.TimeoutExpired:
        return {**nothing, "error": f"timed out after {APPRISE_WITHIN_S} s"}
    except subprocess.CalledProcessError as error:
        return {
            **nothing,
            "error": error.stderr.strip().splitlines()[-1] if error.stderr.strip() else str(error),
        }
    answer: dict[str, str] = json.loads(done.stdout)
    return answer


def _save(entity: models.Model) -> None:
    with model_errors_raised():
        entity.full_clean()
    entity.save(force_insert=entity.pk is None, force_update=entity.pk is not None)

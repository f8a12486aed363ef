"""Tells subscribers by signed POST what happened to connections: in order, from a sequence number, again until taken.

A body is ``{"changes": [...], "last_seq": n}``, sent and signed by ``notices/webhooks.py``. An answer of 2xx
takes the batch; with anything else, or none in time, it is sent again after a pause that doubles up to a limit.
"""

import secrets
from typing import Final

from django.db.models import Q, QuerySet
from django.utils import timezone

from apps.mptcp.models import CHANGE_KINDS, ChangeLog, Subscription
from apps.mptcp.selectors import change_data, change_list
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.sealing import seal, unseal
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.inventory.services import Actor
from nfvportal.portal.jobs.each import for_each
from nfvportal.portal.notices.webhooks import CLAIM, retry_at, webhook_check, webhook_post
from nfvportal.portal.web.live.publish import encode

SUBSCRIPTIONS_MAX: Final = 100
BATCH: Final = 200
BATCHES_AT_ONCE: Final = 10
GIVE_UP_FAILURES: Final = 500


@recorded()
def subscription_create(
    *, url: str, kinds: list[str], after: int | None, user: Actor, name: str = "", secret: str = ""
) -> tuple[Subscription, str]:
    """Add a subscription; return it with its secret, which is shown this once.

    Args:
        after: begin behind this sequence number; ``None``: with what happens from now on.
        name: generated if empty.
        secret: signs the messages; generated if empty.

    Raises:
        InvalidInputError: a field breaks its limit.
    """
    _check(url, kinds)
    if Subscription.objects.count() >= SUBSCRIPTIONS_MAX:
        raise InvalidInputError(
            "", f"at most {SUBSCRIPTIONS_MAX} subscriptions are allowed; delete one first"
        )
    if Subscription.objects.filter(name=name).exists():
        raise InvalidInputError("name", f"must be unique; subscription {name} already exists")
    secret = secret or secrets.token_hex(32)
    newest = ChangeLog.objects.order_by("-pk").values_list("pk", flat=True).first() or 0
    row = Subscription(
        url=url,
        kinds=kinds,
        secret_sealed=seal(secret),
        sent_seq=newest if after is None else after,
        created_by=user if isinstance(user, str) else user.get_username() if user else "",
    )
    row.name = name or row.name
    row.save(force_insert=True)
    return row, secret


@recorded("row")
def subscription_update(*, row: Subscription, url: str, kinds: list[str], secret: str, user: Actor) -> None:
    """Change a subscription. Delivery continues where it stopped, also if it had been given up.

    Args:
        secret: empty keeps the stored one.

    Raises:
        InvalidInputError: a field breaks its limit.
    """
    _check(url, kinds)
    sealed = {"secret_sealed": seal(secret)} if secret else {}
    Subscription.objects.filter(pk=row.pk).update(
        url=url, kinds=kinds, **sealed, is_active=True, failure_count=0
    )


def _check(url: str, kinds: list[str]) -> None:
    webhook_check(url)
    if unknown := [kind for kind in kinds if kind not in CHANGE_KINDS]:
        raise InvalidInputError("kinds", f"must be among {', '.join(CHANGE_KINDS)}, not {unknown[0][:32]}")


@recorded("row")
def subscription_delete(*, row: Subscription, user: Actor) -> None:
    """Remove a subscription."""
    row.delete()


def changes_deliver() -> int:
    """Send what is due to all subscribers; return how many batches were taken.

    One process sends to a subscriber at a time; who is being served is passed over.
    """
    return sum(for_each(_due(), _serve, task="mptcp.deliver"))


def _due() -> QuerySet[Subscription]:
    return Subscription.objects.filter(Q(retry_at=None) | Q(retry_at__lte=timezone.now()), is_active=True)


def _serve(subscription: Subscription) -> int:
    """Send up to ``BATCHES_AT_ONCE``; the row is marked meanwhile, for no transaction may wait for a network."""
    taken = 0
    for _ in range(BATCHES_AT_ONCE):
        is_news = change_list(subscription.sent_seq).exists()
        if not (is_news and _due().filter(pk=subscription.pk).update(retry_at=timezone.now() + CLAIM)):
            break
        subscription.refresh_from_db()
        changes = list(change_list(subscription.sent_seq)[:BATCH])
        last_seq = changes[-1].pk if changes else subscription.sent_seq
        wanted = [row for row in changes if not subscription.kinds or row.kind in subscription.kinds]
        error = _post(subscription, wanted, last_seq) if wanted else ""
        _remember(subscription, last_seq, error)
        if error:
            break
        taken += bool(wanted)
    return taken


def _remember(row: Subscription, last_seq: int, error: str) -> None:
    if not error:
        row.sent_seq, row.failure_count, row.retry_at, row.last_error = last_seq, 0, None, ""
    else:
        row.failure_count += 1
        row.retry_at, row.last_error = retry_at(row.failure_count), error[:300]
        row.is_active = row.failure_count < GIVE_UP_FAILURES
    row.save(update_fields=["sent_seq", "failure_count", "retry_at", "last_error", "is_active"])


def _post(row: Subscription, changes: list[ChangeLog], last_seq: int) -> str:
    """Send one batch; return why it was not taken, empty when it was."""
    body = encode({"changes": [change_data(change) for change in changes], "last_seq": last_seq}).encode()
    return webhook_post(row.url, unseal(row.secret_sealed), body)

"""Writes of accounts: API tokens and the brake on guessed passwords."""

import hashlib
import ipaddress
import logging
import secrets
from datetime import timedelta
from pkgutil import resolve_name

import redis
from allauth.mfa.models import Authenticator
from django.conf import settings
from django.contrib.auth.models import Group, User
from django.db import transaction
from django.db.models import Count, Q
from django.utils import timezone

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import RANK, Role
from nfvportal.portal.accounts.models import ApiToken, LoginAttempt
from nfvportal.portal.audit.services import audit_record

logger = logging.getLogger(__name__)
TOKEN_PREFIX = "nfv_api_"  # noqa: S105  names the kind of a token, is none
MAX_TOKEN_DAYS = 365
MAX_TOKENS_PER_USER = 50
LAST_USED_STEP = timedelta(minutes=1)
ATTEMPT_WINDOW = timedelta(minutes=5)
MAX_ATTEMPTS = 8
MAX_ATTEMPTS_AT_ALL = 40
ACCESS_CHANNEL = "nfvportal:access"  # on Valkey: users whose rights shrank


def token_hash(raw: str) -> str:
    """Return what is stored of a token. Tokens are random and long: a plain hash cannot be guessed backwards."""
    return hashlib.sha256(raw.encode()).hexdigest()


def api_token_create(*, user: User, name: str, days: int, can_write: bool) -> tuple[ApiToken, str]:
    """Create a token and return it with its raw text, which is shown once and never stored.

    Raises:
        InvalidInputError: name, days or the number of tokens is out of bounds.
    """
    if not 1 <= len(name.strip()) <= 100:
        raise InvalidInputError("name", "must have 1 to 100 characters")
    if not 1 <= days <= MAX_TOKEN_DAYS:
        raise InvalidInputError("days", f"must be from 1 to {MAX_TOKEN_DAYS}")
    if ApiToken.objects.filter(user=user, revoked_at=None).count() >= MAX_TOKENS_PER_USER:
        raise InvalidInputError("name", f"at most {MAX_TOKENS_PER_USER} tokens per user; revoke one first")
    raw = TOKEN_PREFIX + secrets.token_urlsafe(32)
    with transaction.atomic():
        token = ApiToken.objects.create(
            user=user,
            name=name.strip(),
            prefix=raw[: len(TOKEN_PREFIX) + 4],
            token_hash=token_hash(raw),
            can_write=can_write,
            expires_at=timezone.now() + timedelta(days=days),
        )
        audit_record(
            actor=user,
            action="accounts.token_create",
            subject=token.prefix,
            before=None,
            after={"name": token.name, "can_write": can_write, "expires_at": token.expires_at},
        )
    return token, raw


def api_token_revoke(*, token: ApiToken, actor: User) -> None:
    """End a token; ending it twice changes nothing."""
    with transaction.atomic():
        if ApiToken.objects.filter(pk=token.pk, revoked_at=None).update(revoked_at=timezone.now()):
            audit_record(
                actor=actor, action="accounts.token_revoke", subject=token.prefix, before=None, after=None
            )


def api_token_authenticate(raw: str) -> ApiToken | None:
    """Return the living token of an active user for its raw text. One query, plus a write a minute."""
    if not raw.startswith(TOKEN_PREFIX):
        return None
    now = timezone.now()
    token = (
        ApiToken.objects.select_related("user")
        .filter(token_hash=token_hash(raw), revoked_at=None, expires_at__gt=now, user__is_active=True)
        .first()
    )
    if token is not None and (token.last_used_at is None or now - token.last_used_at > LAST_USED_STEP):
        ApiToken.objects.filter(pk=token.pk).update(last_used_at=now)
    return token


def user_for_token(raw: str) -> User | None:
    """Return the user of a living API token."""
    token = api_token_authenticate(raw)
    return token.user if token is not None else None


def access_end(*, user: User, reason: str) -> None:
    """End all API tokens of a user whose rights shrank, and have the browsers that follow the live stream asked again.

    Sessions need nothing: each request reads the user's state, role and password anew.
    """
    with transaction.atomic():
        living = ApiToken.objects.filter(user=user, revoked_at=None, expires_at__gt=timezone.now())
        if count := living.update(revoked_at=timezone.now()):
            audit_record(
                actor=None,
                action="accounts.tokens_end",
                subject=user.get_username(),
                before=None,
                after={"count": count, "reason": reason},
            )
        access_tell(user)


def access_tell(user: User) -> None:
    """Have the browsers that follow the live stream as this user asked again, after the commit."""
    apps_tell(user)
    user_id = user.pk  # a deleted user has none any more once this is committed
    transaction.on_commit(lambda: _access_tell(user_id), robust=True)


def apps_tell(user: User) -> None:
    """Let the apps follow a change of a user."""
    for target in filter(None, (app.user_changed for app in registry().apps.values())):
        resolve_name(target)(user)


def role_set(*, user: User, role: Role | None) -> None:
    """Give a user this role alone, as their provider says; a lower one than before ends what was open."""
    with transaction.atomic():
        held = set(user.groups.filter(name__in=set(Role)).values_list("name", flat=True))
        wanted = {role.value} if role else set()
        if held == wanted:
            return
        before = max((RANK[Role(name)] for name in held), default=0)
        user.groups.remove(*Group.objects.filter(name__in=held - wanted))
        user.groups.add(*Group.objects.filter(name__in=wanted))
        audit_record(
            actor=None,
            action="accounts.role_set",
            subject=user.get_username(),
            before={"groups": sorted(held)},
            after={"groups": sorted(wanted)},
        )
        if before > (RANK[role] if role else 0):
            access_end(user=user, reason=f"role is now {role or 'none'}")
        else:
            apps_tell(user)


@transaction.atomic
def second_factor_reset(*, user: User) -> bool:
    """Remove a user's authenticator app and recovery codes; return whether there were any."""
    count, _ = Authenticator.objects.filter(user=user).delete()
    if count:
        action = "accounts.second_factor_reset"
        audit_record(actor=None, action=action, subject=user.get_username(), before=None, after=None)
        access_tell(user)
    return bool(count)


def _access_tell(user_id: int) -> None:
    try:
        with redis.Redis.from_url(settings.VALKEY_URL, socket_timeout=1, socket_connect_timeout=1) as valkey:
            valkey.publish(ACCESS_CHANNEL, user_id)
    except redis.RedisError as error:  # the live stream looks by itself, twice a minute
        logger.warning("could not publish a permission change: %s", error)


def login_client(*, address: str, browser: str) -> str:
    """Return whose failures are counted together.

    A browser that once logged in as this name counts for itself: strangers at the same address, or behind the same
    proxy, cannot lock its person out. Of IPv6 the network counts, since each host has 2^64 addresses.
    """
    if browser:
        return f"browser {browser}"[:64]
    try:
        ip = ipaddress.ip_address(address)
    except ValueError:
        return address[:64] or "local"
    return str(ipaddress.ip_network((ip, 64), strict=False)) if ip.version == 6 else str(ip)


def login_is_throttled(*, username: str, client: str) -> bool:
    """Whether this client failed too often in the last minutes, at this name or at many."""
    since = timezone.now() - ATTEMPT_WINDOW
    failures = LoginAttempt.objects.filter(client=client, at__gt=since).aggregate(
        all=Count("pk"), own=Count("pk", filter=Q(username=username[:150]))
    )
    return bool(failures["own"] >= MAX_ATTEMPTS or failures["all"] >= MAX_ATTEMPTS_AT_ALL)


def login_failed(*, username: str, client: str) -> None:
    """Count a failed login and forget old ones."""
    LoginAttempt.objects.filter(at__lt=timezone.now() - ATTEMPT_WINDOW).delete()
    LoginAttempt.objects.create(username=username[:150].replace("\x00", ""), client=client)


def login_succeeded(*, username: str, client: str) -> None:
    """Forget the client's failures at a name that it now logged in as."""
    LoginAttempt.objects.filter(username=username[:150], client=client).delete()

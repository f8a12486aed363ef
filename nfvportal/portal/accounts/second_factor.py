"""The setting ``REQUIRE_SECOND_FACTOR``: an account that has a password needs an authenticator app too.

Accounts without a password log in at their provider, which enforces its own rules. API tokens have no session, so they
keep working; only a session that meets the requirement can create one.
"""

import time
from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from allauth.account.authentication import get_authentication_records
from allauth.mfa.models import Authenticator
from django.conf import settings
from django.contrib.auth import logout
from django.contrib.auth.models import User
from django.contrib.sessions.backends.base import SessionBase
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.shortcuts import redirect
from django.urls import reverse

from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.web.rest.problems import problem

# In the session: when its user last entered a code.
PROVEN_AT_S: Final = "second_factor_at_s"
ENROLMENT_PAGES: Final = ("mfa_activate_totp", "account_reauthenticate", "logout")


class Standing(Enum):
    """How a session meets the requirement."""

    MET = auto()
    NO_FACTOR = auto()
    # The account has a factor that this session never showed, because it began before the factor was added.
    NOT_PROVEN = auto()


def is_required_of(user: AnyUser) -> bool:
    """Whether a user needs a second factor."""
    return bool(settings.REQUIRE_SECOND_FACTOR) and isinstance(user, User) and user.has_usable_password()


def standing_of(user: AnyUser, session: SessionBase) -> Standing:
    """Check a session. One query if its user needs a second factor."""
    if not is_required_of(user):
        return Standing.MET
    factor = Authenticator.objects.filter(user=user, type=Authenticator.Type.TOTP).only("created_at").first()
    if factor is None:
        return Standing.NO_FACTOR
    is_proven = session.get(PROVEN_AT_S, 0) >= factor.created_at.timestamp()
    return Standing.MET if is_proven else Standing.NOT_PROVEN


def enrolment_note(session: SessionBase) -> None:
    """Let the session in which a factor was added go on: its user has just entered a code."""
    session[PROVEN_AT_S] = time.time()


class SecondFactorMiddleware:
    """Lets a session that lacks a required second factor do nothing but add one, or log out."""

    def __init__(self, get_response: Callable[[HttpRequest], HttpResponse]) -> None:
        self._get_response = get_response

    def __call__(self, request: HttpRequest) -> HttpResponse:
        """Pass the request on, or lead its user to the enrolment."""
        if not is_required_of(request.user):
            return self._get_response(request)
        _login_note(request)
        standing = standing_of(request.user, request.session)
        if standing is Standing.NOT_PROVEN:
            logout(request)
        if standing is not Standing.NO_FACTOR:
            return self._get_response(request)
        if request.path in map(reverse, ENROLMENT_PAGES):
            request.lacks_second_factor = True  # type: ignore[attr-defined]  # for the templates
            return self._get_response(request)
        if request.path.startswith("/api/"):
            body = problem(403, "this account must enable two-factor authentication first")
            return JsonResponse(body, status=403, content_type="application/problem+json")
        return redirect("mfa_activate_totp")


def _login_note(request: HttpRequest) -> None:
    """Copy the time of the last code from allauth's records, which only a request can read, for the live stream."""
    records = get_authentication_records(request, request.user)
    times_s = [record["at"] for record in records if record["method"] == "mfa"]
    if (last_s := max(times_s, default=0)) > request.session.get(PROVEN_AT_S, 0):
        request.session[PROVEN_AT_S] = last_s

"""Forms of accounts."""

import secrets
from datetime import timedelta
from typing import Any

from django import forms
from django.conf import settings
from django.contrib.auth.forms import AuthenticationForm
from django.core.exceptions import ValidationError
from django.http import HttpRequest, HttpResponse

from nfvportal.portal.accounts import services

BROWSER_COOKIE = "nfvportal_browser"


class LoginForm(AuthenticationForm):
    """Django's login form with a brake on guessing."""

    def clean(self) -> dict[str, Any]:
        """Refuse a client that failed too often, count failures, forget them on success."""
        username = self.cleaned_data.get("username") or ""
        client = services.login_client(
            address=self.request.META.get("REMOTE_ADDR", "") if self.request else "",
            browser=browser_known(self.request, username) if self.request else "",
        )
        if services.login_is_throttled(username=username, client=client):
            minutes = int(services.ATTEMPT_WINDOW.total_seconds() // 60)
            raise ValidationError(f"Too many failed logins. Wait {minutes} minutes and try again.")
        try:
            cleaned: dict[str, Any] = super().clean()
        except ValidationError:
            services.login_failed(username=username, client=client)
            raise
        services.login_succeeded(username=username, client=client)
        return cleaned


def browser_known(request: HttpRequest, username: str) -> str:
    """Return the mark of a browser that once logged in as this name; empty for others."""
    mark, _, name = str(request.get_signed_cookie(BROWSER_COOKIE, "")).partition(" ")
    return mark if username and name == username else ""


def browser_remember(response: HttpResponse, username: str) -> None:
    """Mark a browser that just logged in."""
    response.set_signed_cookie(
        BROWSER_COOKIE,
        f"{secrets.token_hex(8)} {username}",
        max_age=timedelta(days=365),
        httponly=True,
        samesite="Lax",
        secure=settings.SESSION_COOKIE_SECURE,
    )


class TokenForm(forms.Form):
    """What a new API token should be."""

    name = forms.CharField(max_length=100, help_text="What the token is used for.")
    days = forms.IntegerField(
        min_value=1,
        max_value=services.MAX_TOKEN_DAYS,
        initial=30,
        label="Lifetime (days)",
        help_text="1 to 365.",
    )
    can_write = forms.BooleanField(required=False, label="Write access", help_text="Limited by your role.")

"""How allauth works here: who comes by single sign-on gets which role, and second factors leave an audit entry."""

import logging
from typing import Any, Final

from allauth.account.adapter import DefaultAccountAdapter
from allauth.core.exceptions import ImmediateHttpResponse
from allauth.mfa.adapter import DefaultMFAAdapter
from allauth.socialaccount.adapter import DefaultSocialAccountAdapter
from allauth.socialaccount.models import SocialLogin
from django.conf import settings
from django.contrib.auth.models import User
from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from django.urls import reverse

from nfvportal.portal.accounts.access import RANK, Role
from nfvportal.portal.accounts.claims import Claims
from nfvportal.portal.accounts.sealing import seal, unseal
from nfvportal.portal.accounts.second_factor import enrolment_note
from nfvportal.portal.accounts.services import apps_tell, role_set
from nfvportal.portal.audit.services import audit_record

logger = logging.getLogger(__name__)
ERROR: Final = 40  # of Django's messages
REFUSAL: Final = "socialaccount/authentication_error.html"


class PeopleAdapter(DefaultAccountAdapter):  # type: ignore[misc]  # allauth ships no types
    """Administrators make people, or their provider does; nobody signs up."""

    def is_open_for_signup(self, request: HttpRequest) -> bool:
        """Not by form."""
        return False

    def add_message(self, request: HttpRequest, level: int, *args: Any, **kwargs: Any) -> None:
        """Say what went wrong; pages show what went well."""
        if level >= ERROR:
            super().add_message(request, level, *args, **kwargs)

    def respond_user_inactive(self, request: HttpRequest, user: User) -> HttpResponse:
        """Refuse who was switched off."""
        return render(request, REFUSAL, {"is_off": True}, status=403)

    def is_reauthentication_required(self, *, app: str, **kwargs: Any) -> bool:
        """Ask again before second factors change, unless there is nothing here to ask for."""
        return bool(self.get_reauthentication_methods(self.request.user))

    def send_notification_mail(self, template_prefix: str, user: User, *args: Any, **kwargs: Any) -> None:
        """Leave an audit entry where allauth would send a mail; ``template_prefix`` ends in what happened."""
        action = f"accounts.{template_prefix.rpartition('/')[2]}"
        if action == "accounts.totp_activated":
            enrolment_note(self.request.session)
        audit_record(actor=user, action=action, subject=user.get_username(), before=None, after=None)


class SingleSignOnAdapter(DefaultSocialAccountAdapter):  # type: ignore[misc]  # as above
    """People of the provider: new ones are made at their first login."""

    def is_open_for_signup(self, request: HttpRequest, sociallogin: SocialLogin) -> bool:
        """Whom the provider lets in may come; what they may do is their role's."""
        return True

    def pre_social_login(self, request: HttpRequest, sociallogin: SocialLogin) -> None:
        """Give who is known the role that the provider says now; keep strangers out of names that are taken."""
        sociallogin.email_addresses = []  # addresses identify nobody here
        claims = Claims.of(sociallogin.account.extra_data)
        if not claims.is_consistent:
            logger.warning("single sign-on failed: the ID token and the userinfo response differ in sub")
            raise _rejection(request, is_inconsistent=True)
        if not sociallogin.is_existing:
            if request.user.is_authenticated:  # connects an account, which keeps its role for now
                return
            name = sociallogin.user.username
            if not name or User.objects.filter(username__iexact=name).exists():
                raise _rejection(request, taken_name=name)
        if settings.OIDC_ROLE_CLAIM:
            _role_update(request, sociallogin, claims)

    def populate_user(self, request: HttpRequest, sociallogin: SocialLogin, data: dict[str, Any]) -> User:
        """Read the ID token too: allauth reads only the userinfo response, where Entra ID sends no user name."""
        claims = Claims.of(sociallogin.account.extra_data)
        fields = {
            "username": claims.text("preferred_username", "email", "upn"),
            "email": claims.text("email"),
            "name": claims.text("name"),
            "first_name": claims.text("given_name"),
            "last_name": claims.text("family_name"),
        }
        user: User = super().populate_user(request, sociallogin, fields)
        return user

    def save_user(self, request: HttpRequest, sociallogin: SocialLogin, form: Any = None) -> User:
        """Make the person, with a role."""
        user: User = super().save_user(request, sociallogin, form)
        audit_record(
            actor=user,
            action="accounts.user_create",
            subject=user.get_username(),
            before=None,
            after={"provider": settings.OIDC_URL},
            request=request,
        )
        role_set(user=user, role=role_told(sociallogin.account.extra_data))
        return user

    def get_connect_redirect_url(self, request: HttpRequest, socialaccount: Any) -> str:
        """Back to where one connects."""
        return reverse("mfa_index")

    def on_authentication_error(
        self, request: HttpRequest, provider: Any, error: Any = None, exception: Any = None, **kwargs: Any
    ) -> None:
        """Note why: the person sees only that it failed."""
        reported = [request.GET[name][:300] for name in ("error", "error_description") if name in request.GET]
        logger.warning("single sign-on failed: %s %r", error, exception or reported)


class SecondFactorAdapter(DefaultMFAAdapter):  # type: ignore[misc]  # as above
    """Secrets of second factors are sealed."""

    def encrypt(self, text: str) -> str:
        """Seal a secret."""
        return seal(text)

    def decrypt(self, encrypted_text: str) -> str:
        """Unseal it."""
        return unseal(encrypted_text)

    def get_totp_label(self, user: User) -> str:
        """Name the person in the authenticator app."""
        return user.get_username()


def _rejection(request: HttpRequest, **cause: object) -> Exception:
    rejection: Exception = ImmediateHttpResponse(render(request, REFUSAL, cause, status=403))
    return rejection


def _role_update(request: HttpRequest, sociallogin: SocialLogin, claims: Claims) -> None:
    """Give a known user the role of this login, and reject a login whose role cannot be determined.

    Providers omit the claim for a user without groups, so a missing claim takes the role away. A withheld one says
    nothing about the groups: the role stays, and with it the user's API tokens.
    """
    user, claim = sociallogin.user, settings.OIDC_ROLE_CLAIM
    is_withheld, is_missing = claims.is_withheld(claim), claims.groups(claim) is None
    if is_missing:
        received = sorted({*claims.id_token, *claims.userinfo})
        logger.warning("single sign-on of %r has no claim %s, only %r", user.get_username(), claim, received)
    role = role_told(sociallogin.account.extra_data)
    if sociallogin.is_existing and not is_withheld:
        role_set(user=user, role=role)
        apps_tell(user)  # the groups may have changed, though not the role
    if (is_withheld or (is_missing and role is None)) and not user.is_superuser:
        raise _rejection(request, missing_claim=claim, is_withheld=is_withheld)


def role_told(extra_data: dict[str, Any]) -> Role | None:
    """Return the highest role that the provider's claim stands for, else the default one."""
    words = Claims.of(extra_data).groups(settings.OIDC_ROLE_CLAIM) or set()
    pairs = [pair.rpartition("=") for pair in settings.OIDC_ROLES.split(",")]
    roles = [Role(role.strip()) for word, _, role in pairs if word.strip() in words]
    default = Role(settings.OIDC_DEFAULT_ROLE) if settings.OIDC_DEFAULT_ROLE else None
    return max(roles, key=RANK.__getitem__, default=default)

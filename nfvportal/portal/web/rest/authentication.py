"""Who is asking: a bearer token or the session of a logged-in browser."""

from django.contrib.auth.models import User
from drf_spectacular.extensions import OpenApiAuthenticationExtension
from rest_framework.authentication import BaseAuthentication, SessionAuthentication
from rest_framework.exceptions import AuthenticationFailed
from rest_framework.request import Request

from nfvportal.portal.accounts.models import ApiToken
from nfvportal.portal.accounts.services import api_token_authenticate

CHALLENGE = 'Bearer realm="nfvportal"'


class BearerAuthentication(BaseAuthentication):
    """``Authorization: Bearer nfv_api_...`` (RFC 6750)."""

    def authenticate(self, request: Request) -> tuple[User, ApiToken] | None:
        """Return user and token; ``None`` when the request carries no bearer token.

        Raises:
            AuthenticationFailed: the token is unknown, expired or revoked.
        """
        scheme, _, raw = request.headers.get("Authorization", "").partition(" ")
        if scheme.lower() != "bearer":
            return None
        token = api_token_authenticate(raw.strip())
        if token is None:
            raise AuthenticationFailed("the token is unknown, expired or revoked")
        return token.user, token

    def authenticate_header(self, request: Request) -> str:
        """Return the challenge of a 401."""
        return CHALLENGE


class StrictSessionAuthentication(SessionAuthentication):
    """The session of a browser, always with CSRF protection."""


class BearerScheme(OpenApiAuthenticationExtension):  # type: ignore[no-untyped-call]  # registers itself untyped
    """How the OpenAPI document describes the tokens."""

    target_class = "nfvportal.portal.web.rest.authentication.BearerAuthentication"
    name = "bearerAuth"

    def get_security_definition(self, auto_schema: object) -> dict[str, str]:
        """Return the OpenAPI security scheme."""
        return {"type": "http", "scheme": "bearer"}


class SessionScheme(OpenApiAuthenticationExtension):  # type: ignore[no-untyped-call]
    """How the OpenAPI document describes the session."""

    target_class = "nfvportal.portal.web.rest.authentication.StrictSessionAuthentication"
    name = "cookieAuth"

    def get_security_definition(self, auto_schema: object) -> dict[str, str]:
        """Return the OpenAPI security scheme."""
        return {"type": "apiKey", "in": "cookie", "name": "session"}

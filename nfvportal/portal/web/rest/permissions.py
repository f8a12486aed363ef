"""Which role may do what by REST. A token without the write flag only reads, whatever the role of its owner."""

from typing import TYPE_CHECKING, ClassVar

from rest_framework.permissions import SAFE_METHODS, BasePermission
from rest_framework.request import Request

from nfvportal.portal.accounts.access import Role, has_role, sites_of
from nfvportal.portal.accounts.models import ApiToken

if TYPE_CHECKING:  # rest_framework.views reads its default permissions, this module, while it loads
    from rest_framework.views import APIView


class RolePermission(BasePermission):
    """Reading needs ``reads``, changing needs ``writes`` and, with a token, its write flag.

    Who is limited to some sites may only what the view names in ``by_site``: its actions, or methods where it has none.
    """

    reads: ClassVar[Role] = Role.VIEWER
    writes: ClassVar[Role] = Role.OPERATOR

    def has_permission(self, request: Request, view: "APIView") -> bool:
        """Decide before the view runs."""
        asked = getattr(view, "action", None) or str(request.method).lower()
        by_site = asked in getattr(view, "by_site", ())
        if not by_site and sites_of(request.user) is not None:
            self.message = "not available to site-restricted users"
            return False
        if request.method in SAFE_METHODS:
            self.message = f"this requires the role {self.reads.value}"
            return has_role(request.user, self.reads, by_site=by_site)
        if isinstance(request.auth, ApiToken) and not request.auth.can_write:
            self.message = "the token is read-only; create one with write access"
            return False
        self.message = f"this requires the role {self.writes.value}"
        return has_role(request.user, self.writes, by_site=by_site)


class ViewerReadsOperatorWrites(RolePermission):
    """The default."""


class ViewerReadsAdminWrites(RolePermission):
    """For what changes who or what is trusted."""

    writes = Role.ADMIN


class AdminOnly(RolePermission):
    """For what only administrators may see."""

    reads = Role.ADMIN
    writes = Role.ADMIN


class ReadsByPost(RolePermission):
    """For a question that is too long for an address. It changes nothing, so a read-only token may ask it."""

    def has_permission(self, request: Request, view: "APIView") -> bool:
        """Let every viewer without a site restriction ask."""
        self.message = f"this requires the role {self.reads.value}"
        return has_role(request.user, self.reads)


class OwnTokens(RolePermission):
    """For the API tokens that every user has. A token makes none: it would outlive itself, or whoever stole it."""

    writes = Role.VIEWER

    def has_permission(self, request: Request, view: "APIView") -> bool:
        """Decide before the view runs."""
        if request.method == "POST" and isinstance(request.auth, ApiToken):
            self.message = "a token cannot create tokens; log in and open the page API tokens"
            return False
        return super().has_permission(request, view)

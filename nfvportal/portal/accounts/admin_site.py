"""The admin as a whole."""

from collections.abc import Callable
from functools import wraps
from typing import Any

from django.contrib import messages
from django.contrib.admin import AdminSite
from django.db import IntegrityError
from django.http import HttpRequest, HttpResponseRedirect

from nfvportal.portal.accounts.access import sites_of
from nfvportal.portal.base.django_apps import disabled_app_conflict


class PortalAdminSite(AdminSite):
    """Its tables hold all sites, so whoever is limited to some stays out."""

    def has_permission(self, request: HttpRequest) -> bool:
        """Let staff in."""
        return super().has_permission(request) and sites_of(request.user) is None

    def admin_view(self, view: Callable[..., Any], cacheable: bool = False) -> Any:
        """Wrap a view so that it explains a deletion that a disabled app's data prevents."""

        @wraps(view)
        def explained(request: HttpRequest, *args: Any, **kwargs: Any) -> Any:
            try:
                return view(request, *args, **kwargs)
            except IntegrityError as error:
                if not (conflict := disabled_app_conflict(error)):
                    raise
                list(
                    messages.get_messages(request)
                )  # drops "deleted successfully": the commit failed after it
                messages.error(request, conflict)
                return HttpResponseRedirect(request.get_full_path())

        return super().admin_view(explained, cacheable)

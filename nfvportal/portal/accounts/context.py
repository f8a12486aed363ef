"""What every page's template knows."""

from typing import Any

from django.conf import settings
from django.http import HttpRequest

from nfvportal import __version__
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import Role, has_role, personal_pages, role_of, sites_of
from nfvportal.portal.accounts.second_factor import is_required_of
from nfvportal.portal.web.pages.time_range import PRESETS


def portal(request: HttpRequest) -> dict[str, Any]:
    """Return ``portal``: version, and the role and rights of the user."""
    sso_name = settings.OIDC_NAME if settings.OIDC_URL else ""
    user = getattr(request, "user", None)
    if user is None:  # an error before the session was read
        return {"portal": {"version": __version__, "sso_name": sso_name}}
    return {
        "portal": {
            "version": __version__,
            "role": role_of(user),
            "can_view": has_role(user, Role.VIEWER, by_site=True),
            "personal_pages": personal_pages() if role_of(user) else [],
            "can_operate": has_role(user, Role.OPERATOR, by_site=True),
            "is_limited": sites_of(user) is not None,
            "can_administer": has_role(user, Role.ADMIN),
            "needs_second_factor": is_required_of(user),
            "time_presets": list(PRESETS),
            "sso_name": sso_name,
            "lab_enabled": settings.LAB_ENABLED,
            "apps": list(registry().apps.values()),
            "navigation": [item for item in registry().navigation if item.by_site or sites_of(user) is None],
            "first_steps": registry().first_steps,
        }
    }

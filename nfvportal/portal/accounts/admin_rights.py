"""What the role ``admin`` may do in Django's admin panel."""

from typing import Any, Final

from django.contrib.auth.backends import BaseBackend

from nfvportal.portal.accounts.access import AnyUser, Role, has_role

# Only a superuser manages users, their roles and their ways to log in.
USER_APPS: Final = ("auth", "accounts", "account", "mfa", "socialaccount")


class RoleRights(BaseBackend):
    """Gives an administrator of all sites every permission outside ``USER_APPS``. It authenticates nobody."""

    def has_module_perms(self, user_obj: AnyUser, app_label: str) -> bool:
        """Whether the user may use the tables of an app."""
        return app_label not in USER_APPS and has_role(user_obj, Role.ADMIN)

    def has_perm(self, user_obj: AnyUser, perm: str, obj: Any = None) -> bool:
        """``perm`` is ``APP.NAME``."""
        return self.has_module_perms(user_obj, perm.partition(".")[0])

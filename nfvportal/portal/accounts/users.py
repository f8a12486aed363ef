"""Users with their role and site restrictions, written outside the admin. Passwords are never touched."""

from collections.abc import Collection, Mapping
from typing import Any, Final

from allauth.socialaccount.models import SocialAccount
from django.conf import settings
from django.contrib.auth.models import Group, User
from django.db.models import QuerySet

from nfvportal.portal.accounts.access import RANK, AnyUser, Role, role_of
from nfvportal.portal.accounts.claims import Claims
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.accounts.services import access_end, access_tell
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.audit.services import audit_record

EDITABLE: Final = ("first_name", "last_name", "email", "is_active", "is_staff", "is_superuser")


def user_list() -> QuerySet[User]:
    """Return all users with what ``user_fields`` reads."""
    return User.objects.prefetch_related("groups", "site_limits__site")


def sso_groups(user_ids: Collection[int]) -> dict[int, set[str]]:
    """Return the values that the role claim had at the last single sign-on of some users."""
    if not settings.OIDC_ROLE_CLAIM:
        return {}
    logins = SocialAccount.objects.filter(user__in=user_ids).values_list("user", "extra_data")
    return {pk: Claims.of(data).groups(settings.OIDC_ROLE_CLAIM) or set() for pk, data in logins}


def user_fields(user: User) -> dict[str, Any]:
    """Return a row of ``user_list`` as plain values. ``role`` is the highest of its groups."""
    groups = {group.name for group in user.groups.all()}
    return {
        "name": user.username,
        "role": next((role.value for role in reversed(Role) if role in groups), None),
        "sites": sorted(limit.site.name for limit in user.site_limits.all()),
        **{name: getattr(user, name) for name in EDITABLE},
    }


@recorded("user")
def user_save(*, user: User | None, fields: Mapping[str, Any], actor: AnyUser) -> User:
    """Create a user without a password, or change the given fields of one. A lower role revokes the user's tokens.

    Args:
        fields: validated values of ``username``, ``role``, ``sites`` (objects) and ``EDITABLE``.
    """
    before, former_role = (user_fields(user), role_of(user)) if user else (None, None)
    user = user or User.objects.create_user(fields["username"])
    for name in EDITABLE & fields.keys():
        setattr(user, name, fields[name])
    user.save(update_fields=EDITABLE & fields.keys())
    if "role" in fields:
        user.groups.remove(*Group.objects.filter(name__in=set(Role)))
        user.groups.add(*Group.objects.filter(name=fields["role"] or ""))
    if "sites" in fields:
        user.site_limits.all().delete()
        SiteLimit.objects.bulk_create(SiteLimit(user=user, site=site) for site in set(fields["sites"]))
    user = user_list().get(pk=user.pk)
    after, role = user_fields(user), role_of(user)
    if before != after:
        action = "accounts.user_update" if before else "accounts.user_create"
        audit_record(actor=actor, action=action, subject=user.username, before=before, after=after)
    if former_role is not None and (role is None or RANK[role] < RANK[former_role]):
        access_end(user=user, reason=f"role is now {role or 'none'}")
    elif before and before != after:
        access_tell(user)
    return user


@recorded("user")
def user_delete(*, user: User, actor: AnyUser) -> None:
    """Delete a row of ``user_list`` and end its access."""
    audit_record(
        actor=actor,
        action="accounts.user_delete",
        subject=user.username,
        before=user_fields(user),
        after=None,
    )
    access_end(user=user, reason="deleted")
    user.delete()

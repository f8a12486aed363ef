"""The configuration section of users."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from allauth.socialaccount.models import SocialAccount
from django.contrib.auth.hashers import UNUSABLE_PASSWORD_PREFIX
from django.contrib.auth.models import User
from django.db.models import Exists, OuterRef, Q, QuerySet
from rest_framework import serializers

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import AnyUser, Role
from nfvportal.portal.accounts.users import EDITABLE, user_delete, user_fields, user_list, user_save
from nfvportal.portal.config.section import Data, Section
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.web.pages.form_layout import Step
from nfvportal.portal.web.rest.strict import StrictModelSerializer

NO_PASSWORD = "new users have no password; set one in Settings > Users or with changepassword"  # noqa: S105


class UserSerializer(StrictModelSerializer):
    """A user without credentials."""

    name = serializers.CharField(source="username", max_length=150, validators=[User.username_validator])
    role = serializers.ChoiceField(choices=[role.value for role in Role], required=False, allow_null=True)
    sites = serializers.SlugRelatedField(
        many=True,
        slug_field="name",
        queryset=Site.objects.all(),
        required=False,
        help_text="Restricts the user to these sites. Empty: all sites.",
    )

    class Meta:
        model = User
        fields = ("name", "role", "sites", *EDITABLE)


class Users(Section):
    """Users with their role and site restrictions. Passwords, tokens and single sign-on links are not included."""

    serializer = UserSerializer
    key_lookup = "username"
    unordered = ("sites",)
    covers = ("accounts.SiteLimit",)
    _had_superuser = False
    manual = "users.md"
    fixed = ("name",)
    steps = (
        Step("User", ["name", "first_name", "last_name", "email"]),
        Step("Rights", ["role", "is_active", "is_staff", "is_superuser"]),
        Step("Site restrictions", ["sites"], "Select none for all sites."),
    )
    loses = "password, API tokens and second factor"
    form = "nfvportal.portal.config.changes.core_forms:UserForm"

    def rows(self) -> QuerySet[User]:
        """Return all users."""
        return user_list().annotate(has_sso=Exists(SocialAccount.objects.filter(user=OuterRef("pk"))))

    def represent(self, row: User) -> Data:
        """Return a user as the audit log shows it."""
        return user_fields(row)

    def is_prunable(self, row: Any) -> bool:
        """Keep the acting user, and single sign-on users, whose next login would recreate them unrestricted."""
        if row == self.actor:
            self.warnings.append(f"{row.username} is not pruned: it is your own account")
        elif row.has_sso:
            self.warnings.append("single sign-on users are not pruned; set is_active to false instead")
        return row != self.actor and not row.has_sso

    @contextmanager
    def batch(self, count: int) -> Iterator[None]:
        """Note whether a superuser could log in before the changes."""
        self._had_superuser = self._had_superuser or self._has_superuser()
        yield

    def save(self, row: User | None, fields: Data) -> User:
        """Create or update a user."""
        self._check_actor()
        for name in ("is_active", "is_staff", "is_superuser") if row == self.actor else ():
            if getattr(row, name) and not fields.get(name, True):
                raise InvalidInputError(name, "cannot be turned off for your own account")
        if row is None:
            if User.objects.filter(username__iexact=User.normalize_username(fields["username"])).exists():
                raise InvalidInputError(
                    "name", "is taken by a user whose name differs only in spelling or case"
                )
            self.warnings.append(NO_PASSWORD)
        return user_save(user=row, fields=fields, actor=self.actor)

    def delete(self, row: User) -> None:
        """Delete a user."""
        self._check_actor()
        user_delete(user=row, actor=self.actor)

    def check(self) -> None:
        """Reject a result in which no superuser can log in any more."""
        if self._had_superuser and not self._has_superuser():
            raise InvalidInputError(
                "", "no active superuser with a password would remain; keep one in the file"
            )

    def _check_actor(self) -> None:
        """Apply the rule of the admin, where the role ``admin`` alone cannot manage users either."""
        if isinstance(self.actor, User) and not self.actor.is_superuser:
            raise InvalidInputError("", "only a superuser can create, change or delete users")

    def _has_superuser(self) -> bool:
        can_log_in = Q(has_sso=True) | ~Q(password__startswith=UNUSABLE_PASSWORD_PREFIX)
        return self.rows().filter(can_log_in, is_active=True, is_staff=True, is_superuser=True).exists()

    @classmethod
    def may_write(cls, user: AnyUser) -> bool:
        """Only a superuser manages users."""
        return isinstance(user, User) and user.is_active and user.is_superuser

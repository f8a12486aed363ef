"""Users and groups in the admin. Every change leaves an audit entry, and who loses rights loses them at once."""

from typing import Any

from allauth.account.models import EmailAddress
from allauth.mfa.models import Authenticator
from allauth.socialaccount.models import SocialAccount, SocialApp, SocialToken
from django.contrib import admin
from django.contrib.auth.admin import GroupAdmin, UserAdmin
from django.contrib.auth.models import Group, User
from django.db import transaction
from django.db.models import Model
from django.forms import model_to_dict
from django.http import HttpRequest, HttpResponse

from nfvportal.portal.accounts.access import RANK, Role, role_of
from nfvportal.portal.accounts.guarded_admin import GuardedAdmin
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.accounts.services import access_end, access_tell, apps_tell
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.audit.services import audit_record

# Providers are set in settings, and addresses identify nobody here.
admin.site.unregister((User, Group, EmailAddress, SocialApp, SocialToken, SocialAccount, Authenticator))


def _fields(entity: Model) -> dict[str, Any]:
    """Return what people edit, as plain values; a password is kept as the word alone."""
    fields = {
        name: sorted(map(str, value)) if isinstance(value, list) else value
        for name, value in model_to_dict(entity).items()
        if name not in ("id", "last_login", "data", "extra_data")
    }
    if isinstance(entity, User):
        fields["sites"] = sorted(entity.site_limits.values_list("site__name", flat=True))
    return fields


class AuditedAdmin(GuardedAdmin):
    """Leaves an audit entry of each change, in its transaction."""

    def get_object(self, request: HttpRequest, object_id: str, from_field: str | None = None) -> Any:
        """Return the entity, which remembers how it was."""
        entity = super().get_object(request, object_id, from_field)
        if entity is not None:
            entity.fields_before = _fields(entity)
            entity.password_before = getattr(entity, "password", "")
        return entity

    def log_addition(self, request: HttpRequest, obj: Any, message: Any) -> Any:
        """Record what was made."""
        self._record(request, obj, "create", None, _fields(obj))
        return super().log_addition(request, obj, message)

    def log_change(self, request: HttpRequest, obj: Any, message: Any) -> Any:
        """Record what was changed."""
        is_password = obj.password_before != getattr(obj, "password", "")
        self._record(request, obj, "password" if is_password else "update", obj.fields_before, _fields(obj))
        return super().log_change(request, obj, message)

    def delete_model(self, request: HttpRequest, obj: Any) -> None:
        """Delete with an audit entry."""
        with journal(request.user) as recorder:
            recorder.watch([obj])
            self._record(request, obj, "delete", _fields(obj), None)
            obj.delete()

    def _record(self, request: HttpRequest, obj: Model, verb: str, before: Any, after: Any) -> None:
        action = f"accounts.{obj._meta.model_name}_{verb}"
        audit_record(
            actor=request.user, action=action, subject=str(obj), before=before, after=after, request=request
        )


class SiteLimitInline(admin.TabularInline[SiteLimit, User]):
    """The sites that a user is limited to."""

    model = SiteLimit
    autocomplete_fields = ("site",)
    extra = 0
    verbose_name_plural = "site restrictions (none: access to all sites)"
    verbose_name = "site restriction"


@admin.register(User)
class PersonAdmin(AuditedAdmin, UserAdmin[User]):
    """Users; their groups are their roles."""

    inlines = (SiteLimitInline,)

    def get_object(self, request: HttpRequest, object_id: str, from_field: str | None = None) -> Any:
        """Return the user, who remembers the role."""
        user = super().get_object(request, object_id, from_field)
        if user is not None:
            user.role_before = role_of(user)
        return user

    @transaction.atomic
    def user_change_password(self, request: HttpRequest, id: str, form_url: str = "") -> HttpResponse:
        """Set a new password, or none."""
        return super().user_change_password(request, id, form_url)

    def log_change(self, request: HttpRequest, obj: Any, message: Any) -> Any:
        """Record it, and end what was open by the rights before."""
        role = role_of(User.objects.get(pk=obj.pk))  # the object remembers the one before
        if obj.password_before != obj.password:
            access_end(user=obj, reason="new password")
        elif obj.role_before is not None and (role is None or RANK[role] < RANK[obj.role_before]):
            access_end(user=obj, reason=f"role is now {role or 'none'}")
        elif obj.fields_before["sites"] != _fields(obj)["sites"]:
            access_tell(obj)
        else:
            apps_tell(obj)
        return super().log_change(request, obj, message)

    @transaction.atomic
    def delete_model(self, request: HttpRequest, obj: Any) -> None:
        """Delete, and end what was open."""
        access_end(user=obj, reason="deleted")
        super().delete_model(request, obj)


@admin.register(Group)
class RoleAdmin(AuditedAdmin, GroupAdmin):
    """Groups; those of the portal's roles keep their names."""

    def get_readonly_fields(self, request: HttpRequest, obj: Group | None = None) -> tuple[str, ...]:
        """A renamed role would be nobody's."""
        return ("name",) if obj is not None and obj.name in set(Role) else ()

    def has_delete_permission(self, request: HttpRequest, obj: Group | None = None) -> bool:
        """Roles stay."""
        return super().has_delete_permission(request, obj) and (obj is None or obj.name not in set(Role))


class LoginWayAdmin(AuditedAdmin):
    """What people add to their login under their own name; here it can be taken away."""

    list_select_related = ("user",)
    search_fields = ("user__username",)

    def has_add_permission(self, request: HttpRequest) -> bool:
        """Only the person can."""
        return False

    def has_change_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        """Nobody can."""
        return False


@admin.register(Authenticator)
class SecondFactorAdmin(LoginWayAdmin):
    """Second factors: delete both rows of a person who lost telephone and recovery codes."""

    list_display = ("user", "type", "created_at", "last_used_at")
    exclude = ("data",)


@admin.register(SocialAccount)
class ConnectionAdmin(LoginWayAdmin):
    """People of the single sign-on's provider."""

    list_display = ("user", "uid", "last_login", "date_joined")
    exclude = ("extra_data",)

"""What nobody changes by hand: history, and what the portal makes."""

from typing import Any
from urllib.parse import quote

from django.contrib import admin
from django.contrib.auth.models import User
from django.db.models import Model
from django.http import HttpRequest, HttpResponseRedirect

from nfvportal.portal.accounts.guarded_admin import GuardedAdmin


class ReadOnlyAdmin(admin.ModelAdmin[Any]):
    """An admin page to look at, for superusers too."""

    def get_fields(self, request: HttpRequest, obj: Model | None = None) -> list[Any]:
        """Name users without a link, because only a superuser may open their pages."""
        users = [each.name for each in self.model._meta.fields if each.related_model is User]
        return [f"{name}__username" if name in users else name for name in super().get_fields(request, obj)]

    def has_add_permission(self, request: HttpRequest) -> bool:
        """The portal makes its rows."""
        return False

    def has_change_permission(self, request: HttpRequest, obj: Model | None = None) -> bool:
        """The portal changes them."""
        return False

    def has_delete_permission(self, request: HttpRequest, obj: Model | None = None) -> bool:
        """Retention, or what they belong to, deletes them."""
        return False


class WholeAdmin(GuardedAdmin):
    """An admin page of what people make and delete: the history of a thing goes with it."""

    def get_deleted_objects(
        self, objs: Any, request: HttpRequest
    ) -> tuple[list[Any], dict[str, int], set[str], list[Any]]:
        """Ask for no permission to delete what has a page to look at only."""
        deleted, counts, needed, protected = super().get_deleted_objects(objs, request)
        pages = self.admin_site._registry.items()
        history = {str(model._meta.verbose_name) for model, page in pages if isinstance(page, ReadOnlyAdmin)}
        return deleted, counts, needed - history, protected


class MovedAdmin(WholeAdmin):
    """A list whose forms are the portal's own pages of a configuration section."""

    section: str

    def changeform_view(
        self, request: HttpRequest, object_id: str | None = None, *args: Any, **kwargs: Any
    ) -> Any:
        """Lead to the object's form."""
        return HttpResponseRedirect(f"/config/objects/{self.section}/{quote(object_id or 'add', safe='')}/")

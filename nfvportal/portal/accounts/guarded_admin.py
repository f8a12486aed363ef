"""Admin forms that detect conflicts, show what a service refuses, and take part in the list of changes."""

from typing import Any, Final

from django.contrib import admin, messages
from django.db.models import Model, QuerySet
from django.forms.models import model_to_dict
from django.http import HttpRequest
from django.utils.crypto import salted_hmac

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.journal import current_recorder, journal, section_of

VERSION: Final = "_version"
_REFUSAL: Final = "service_refusal"
CONFLICT: Final = (
    "This object has changed since you opened it, so nothing was saved. "
    "Open it again in another tab, and repeat your changes there."
)


class GuardedAdmin(admin.ModelAdmin[Any]):
    """Rejects a form whose object, or one of its inline rows, has changed since the form was opened."""

    change_form_template = "admin/guarded_form.html"

    def changeform_view(self, request: HttpRequest, *args: Any, **kwargs: Any) -> Any:
        """Make one change set of all that a form saves."""
        if request.method != "POST":
            return super().changeform_view(request, *args, **kwargs)
        try:
            with journal(request.user) as recorder:
                response = super().changeform_view(request, *args, **kwargs)
        except InvalidInputError as error:
            setattr(request, _REFUSAL, error)
            return super().changeform_view(request, *args, **kwargs)
        for warning in recorder.warnings:
            messages.warning(request, warning)
        return response

    def get_object(self, request: HttpRequest, object_id: str, from_field: str | None = None) -> Any:
        """Lock an object that is about to be saved."""
        row = super().get_object(request, object_id, from_field)
        if row is not None and (recorder := current_recorder()):
            row = (
                self.model._base_manager.select_for_update(no_key=True)
                .order_by("pk")
                .filter(pk=row.pk)
                .first()
            )
            recorder.watch([row])
        return row

    def log_addition(self, request: HttpRequest, obj: Any, message: Any) -> Any:
        """Record a new object."""
        current_recorder().add([obj])
        return super().log_addition(request, obj, message)

    def get_form(self, request: HttpRequest, obj: Any = None, change: bool = False, **kwargs: Any) -> Any:
        """Return a form that is never valid, if the request is stale or a service has just refused it."""
        form = super().get_form(request, obj, change=change, **kwargs)
        refusal = getattr(request, _REFUSAL, None)
        if obj is not None and VERSION in request.POST and request.POST[VERSION] != self._version(obj):
            refusal = InvalidInputError("", CONFLICT)
        return type(form.__name__, (form,), {"clean": _reject, "refusal": refusal}) if refusal else form

    def delete_model(self, request: HttpRequest, obj: Any) -> None:
        """Delete through the model's section."""
        section_of(self.model, request.user).delete(obj)

    def delete_queryset(self, request: HttpRequest, queryset: QuerySet[Any]) -> None:
        """Delete several as one change."""
        with journal(request.user):
            for obj in queryset:
                self.delete_model(request, obj)

    def render_change_form(
        self, request: HttpRequest, context: dict[str, Any], *args: Any, **kwargs: Any
    ) -> Any:
        """Add the version that the user has seen."""
        if obj := kwargs.get("obj"):
            context["version"] = request.POST.get(VERSION) or self._version(obj)
        return super().render_change_form(request, context, *args, **kwargs)

    def _version(self, obj: Model) -> str:
        rows, inlined = [obj], {inline.model for inline in self.inlines}
        for relation in obj._meta.related_objects:
            if relation.related_model in inlined:
                rows += relation.related_model._base_manager.filter(**{relation.field.name: obj}).order_by(
                    "pk"
                )
        return salted_hmac(
            VERSION, repr([model_to_dict(row, exclude=["last_login"]) for row in rows])
        ).hexdigest()


def _reject(form: Any) -> None:
    """Show the refusal, and leave it on the object for the inline rows that it may be about."""
    form.instance.refusal = refusal = form.refusal
    name = refusal.field.partition("[")[0].partition(".")[0]
    form.add_error(
        name if name in form.fields else None, refusal.limit if name == refusal.field else str(refusal)
    )

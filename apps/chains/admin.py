"""``chains`` in the admin: the catalogue to look after, chains and deployments to look at.

Chains are changed where they are drawn: that keeps every version and tells whoever looks at them.
"""

from django.contrib import admin
from django.forms import ModelForm
from django.http import HttpRequest

from apps.chains.models import Chain, ChainPlacement, ChainRevision, Deployment, NfType, Plan
from nfvportal.portal.accounts.guarded_admin import GuardedAdmin
from nfvportal.portal.accounts.read_only import ReadOnlyAdmin
from nfvportal.portal.audit.journal import section_of
from nfvportal.portal.web.pages.json_field import StrictJSONField


class NfTypeForm(ModelForm[NfType]):
    """A type. Its section checks it."""

    profile = StrictJSONField()
    service = StrictJSONField()

    class Meta:
        model = NfType
        fields = ("slug", "title", "description", "profile", "service", "provenance", "implementation")


@admin.register(NfType)
class NfTypeAdmin(GuardedAdmin):
    """The catalogue; a change makes a new version, as over REST."""

    form = NfTypeForm
    list_display = ("slug", "title", "implementation", "is_builtin", "version", "updated_at", "updated_by")
    list_filter = ("is_builtin", "implementation")
    search_fields = ("slug", "title", "description")

    def get_readonly_fields(self, request: HttpRequest, obj: NfType | None = None) -> tuple[str, ...]:
        """Chains refer to the slug."""
        return ("slug",) if obj is not None else ()

    def save_model(self, request: HttpRequest, obj: NfType, form: ModelForm[NfType], change: bool) -> None:
        """Save through the section."""
        section = section_of(NfType, request.user)
        stored = section.rows().get(pk=obj.pk) if change else None
        obj.pk = section.write([(stored, form.cleaned_data)])[0].pk

    def has_delete_permission(self, request: HttpRequest, obj: NfType | None = None) -> bool:
        """Built-in types stay; those that a chain uses are kept by the service."""
        if obj is None or obj.is_builtin:
            return False
        is_used = Chain.objects.filter(definition__nfs__contains=[{"type": obj.slug}]).exists()
        return not is_used and super().has_delete_permission(request, obj)


@admin.register(Chain)
class ChainAdmin(ReadOnlyAdmin):
    """Chains."""

    list_display = ("name", "title", "version", "path", "epoch", "updated_at", "updated_by")
    search_fields = ("name", "title")


@admin.register(ChainRevision)
class ChainRevisionAdmin(ReadOnlyAdmin):
    """Versions of chains."""

    list_display = ("chain", "version", "note", "created_at", "created_by")
    list_filter = ("chain",)
    list_select_related = ("chain",)


@admin.register(Plan)
class PlanAdmin(ReadOnlyAdmin):
    """Plans, and why there are none."""

    list_display = ("id", "chain", "chain_version", "is_feasible", "reason", "created_at", "created_by")
    list_filter = ("chain", "is_feasible")
    list_select_related = ("chain",)


@admin.register(ChainPlacement)
class ChainPlacementAdmin(ReadOnlyAdmin):
    """Placements of many chains."""

    list_display = (
        "id",
        "is_feasible",
        "admitted_count",
        "refused_count",
        "moved_buckets",
        "created_at",
        "created_by",
    )


@admin.register(Deployment)
class DeploymentAdmin(ReadOnlyAdmin):
    """Plans on the devices."""

    list_display = ("chain", "epoch", "plan", "status", "is_active", "created_at", "live_at", "ended_at")
    list_filter = ("chain", "status")
    list_select_related = ("chain", "plan__chain")

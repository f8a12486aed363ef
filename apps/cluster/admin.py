"""``cluster`` in the admin."""

from typing import Any

from django.contrib import admin
from django.http import HttpRequest, HttpResponseRedirect

from apps.cluster.models import Cluster, ClusterMember
from nfvportal.portal.accounts.read_only import MovedAdmin, ReadOnlyAdmin


@admin.register(Cluster)
class ClusterAdmin(MovedAdmin):
    """The list of clusters."""

    section = "cluster.clusters"
    list_display = ("name", "kind", "endpoints", "leader", "read_at")
    search_fields = ("name",)

    def changeform_view(
        self, request: HttpRequest, object_id: str | None = None, *args: Any, **kwargs: Any
    ) -> Any:
        """A cluster that the portal has deployed is changed on its own page."""
        row = self.get_object(request, object_id) if object_id else None
        if row is not None and hasattr(row, "deployment"):
            return HttpResponseRedirect(f"/cluster/{row.pk}/")
        return super().changeform_view(request, object_id, *args, **kwargs)


@admin.register(ClusterMember)
class ClusterMemberAdmin(ReadOnlyAdmin):
    """What members last said."""

    list_display = ("name", "cluster", "url", "term", "log_index", "leader", "problem")
    list_select_related = ("cluster",)

"""``cluster`` in the admin: lists only."""

from django.contrib import admin

from apps.cluster.models import Cluster, ClusterMember
from nfvportal.accounts.read_only import MovedAdmin, ReadOnlyAdmin


@admin.register(Cluster)
class ClusterAdmin(MovedAdmin):
    """Clusters."""

    section = "cluster.clusters"
    list_display = ("name", "kind", "endpoints", "leader", "read_at")
    search_fields = ("name",)


@admin.register(ClusterMember)
class ClusterMemberAdmin(ReadOnlyAdmin):
    """What members last said."""

    list_display = ("name", "cluster", "url", "term", "log_index", "leader", "problem")
    list_select_related = ("cluster",)

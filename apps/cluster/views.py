"""The pages of ``cluster``: all clusters, one in full, and one to protect a cluster."""

from datetime import UTC, datetime, timedelta
from typing import Any

from django import forms
from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.utils import timezone

from apps.cluster.formats.gameday import gamedays
from apps.cluster.models import Cluster
from apps.cluster.seeds import NAME as LAB_CLUSTER
from apps.cluster.selectors import (
    PAST_MINUTES,
    cluster_line,
    cluster_list,
    cluster_past,
    control_line,
    protection_line,
)
from apps.cluster.services import protections
from nfvportal.accounts.access import Role, has_role, role_required
from nfvportal.lib.errors import InvalidInputError
from nfvportal.lib.time_axis import on_axis

ORDER = ("down", "unknown", "degraded", "up")
PAST_CHOICES = ((10, "10 min"), (60, "1 h"), (24 * 60, "1 day"), (7 * 24 * 60, "1 week"))
LEAST_PAST = timedelta(minutes=1)


class PastForm(forms.Form):
    """How much of the past to show."""

    minutes = forms.TypedChoiceField(choices=PAST_CHOICES, coerce=int)


class ProtectForm(forms.Form):
    """How to protect a cluster."""

    failures = forms.TypedChoiceField(
        label="Simultaneous link failures",
        choices=[(count, count) for count in range(1, protections.FAILURES_MAX + 1)],
        coerce=int,
        initial=protections.FAILURES,
    )
    extra_ms = forms.FloatField(
        label="Maximum added latency (ms)",
        required=False,
        min_value=0,
        max_value=protections.EXTRA_MS_MAX,
        help_text="Compared with the shortest path, with all links up. Leave empty for no limit.",
    )


@role_required(Role.VIEWER)
def index(request: HttpRequest) -> HttpResponse:
    """Show all clusters, worst first; the cluster itself where there is only one; or how to enter the first."""
    clusters = list(cluster_list())
    if len(clusters) == 1:
        return _cluster_page(request, clusters[0], is_only=True)
    lines = sorted(map(cluster_line, clusters), key=lambda line: ORDER.index(line.state))
    return render(request, "cluster/index.html", {"lines": lines})


@role_required(Role.VIEWER)
def cluster(request: HttpRequest, pk: int) -> HttpResponse:
    """Show one cluster."""
    return _cluster_page(request, get_object_or_404(cluster_list(), pk=pk), is_only=False)


def _cluster_page(request: HttpRequest, cluster: Cluster, *, is_only: bool) -> HttpResponse:
    """Show how a cluster is, and with ``without`` what would become of it if these links were cut."""
    form = PastForm(request.GET)
    minutes = form.cleaned_data["minutes"] if form.is_valid() else PAST_MINUTES
    line, control, problem = cluster_line(cluster), None, ""
    try:
        control = control_line(cluster, request.GET.getlist("without"))
    except InvalidInputError as error:
        problem = f"{error.field} {error.limit}"
    now = timezone.now()
    since = now - timedelta(minutes=minutes)
    if cluster.leader_changes:  # of before nothing is known
        first = datetime.fromtimestamp(cluster.leader_changes[0][0], UTC)
        since = max(since, min(first, now - LEAST_PAST))
    outlook = control.suppositions[0].outlook if control and control.suppositions else None
    leaders = outlook.leaders if outlook else [cluster.leader] if line.has_leader else []
    refused = {name for one in line.findings if one.is_urgent for name in one.members}
    shown: dict[str, Any] = {
        "line": line,
        "is_only": is_only,
        "about": f"cluster:{cluster.pk}",
        "control": control,
        "problem": problem,
        "leader": leaders[0] if len(leaders) == 1 else "",
        "refused": outlook.refused if outlook else refused,
        "choices": PAST_CHOICES,
        "minutes": minutes,
        "axis": on_axis(cluster_past(cluster, since), since.timestamp(), now.timestamp()),
    }
    if cluster.name == LAB_CLUSTER and settings.LAB_ENABLED and has_role(request.user, Role.OPERATOR):
        shown["gamedays"] = gamedays().values()
    return render(request, "cluster/cluster.html", shown)


@role_required(Role.OPERATOR)
def protection(request: HttpRequest, pk: int) -> HttpResponse:
    """Show what protecting a cluster would do; do it when asked by POST."""
    cluster = get_object_or_404(cluster_list(), pk=pk)
    line = protection_line(cluster)
    now = {"failures": line.protection.failures, "extra_ms": line.protection.extra_ms} if line else {}
    form = ProtectForm(request.POST or request.GET or now or {"failures": protections.FAILURES})
    context: dict[str, Any] = {"cluster": cluster, "line": line, "form": form}
    if form.is_valid():
        try:
            if request.method == "POST":
                protections.protection_apply(cluster=cluster, **form.cleaned_data, actor=request.user)
                return redirect("cluster_one", cluster.pk)
            context["plan"] = protections.protection_plan(cluster=cluster, **form.cleaned_data)
        except InvalidInputError as error:
            context["problem"] = f"The {error.field} {error.limit}"
    return render(request, "cluster/protection.html", context)

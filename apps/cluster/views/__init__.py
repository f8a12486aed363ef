"""The pages of ``cluster``: the list, one cluster, its route protection, and the forms."""

from datetime import UTC, datetime, timedelta
from typing import Any

from django import forms
from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.urls import reverse
from django.utils import timezone

from apps.cluster.agent.drivers.adapters import ADAPTERS
from apps.cluster.formats.gameday import gamedays
from apps.cluster.forms import ClusterAddForm, DevicesForm, LinksForm
from apps.cluster.models import Cluster
from apps.cluster.seeds import NAME as LAB_CLUSTER
from apps.cluster.selectors import (
    PAST_MINUTES,
    STATES,
    ClusterLine,
    cluster_line,
    cluster_lines,
    cluster_list,
    cluster_past,
    control_line,
    member_agents,
    protection_line,
)
from apps.cluster.services import protections
from apps.cluster.specs import probe_port
from apps.cluster.specs.p4 import switch_status
from apps.cluster.views.member_picture import member_picture
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.time_axis import on_axis
from nfvportal.portal.accounts.access import Role, has_role, role_required
from nfvportal.portal.config.changes.pages import object_page
from nfvportal.portal.inventory.guided_form import guided_page
from nfvportal.portal.web.pages.listing import Accessor, Choice, Column, listing_of

COLUMNS = (
    Column("Cluster", "name", lambda line: line.cluster.name),
    Column("State", "state", lambda line: STATES.index(line.state)),
    Column("Leader", "leader", lambda line: line.cluster.leader if line.has_leader else None),
    Column("Responding", "members", "responding_count", is_number=True),
    Column("Diagnosis"),
)
FIND_IN: tuple[Accessor, ...] = (
    lambda line: " ".join([line.cluster.name, *line.cluster.endpoints, *(one.name for one in line.members)]),
    "sentence",
)
CHOICES = (
    Choice("State", "state", "state", {state: state for state in STATES}),
    Choice(
        "Kind", "kind", lambda line: line.cluster.kind, {kind: one.product for kind, one in ADAPTERS.items()}
    ),
)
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
    """List the clusters, worst first. A single cluster is shown in full."""
    lines = cluster_lines()
    if len(lines) == 1:
        return _cluster_page(request, lines[0])
    listing = listing_of(request, lines, COLUMNS, find_in=FIND_IN, choices=CHOICES)
    return render(request, "cluster/index.html", {"has_clusters": bool(lines), "listing": listing})


@role_required(Role.ADMIN)
def cluster_add(request: HttpRequest) -> HttpResponse:
    """Add a cluster and the hosts of its members."""
    return guided_page(request, ClusterAddForm)


@role_required(Role.ADMIN)
def devices_add(request: HttpRequest) -> HttpResponse:
    """Add member hosts and switches."""
    return guided_page(request, DevicesForm)


@role_required(Role.ADMIN)
def links_add(request: HttpRequest) -> HttpResponse:
    """Add the links between switches."""
    return guided_page(request, LinksForm)


@role_required(Role.ADMIN)
def cluster_edit(request: HttpRequest, pk: int) -> HttpResponse:
    """Change a cluster's endpoints and credentials, or delete it."""
    row = get_object_or_404(Cluster, pk=pk)
    if hasattr(row, "deployment"):
        return redirect("cluster_deployment", row.deployment.pk)
    return object_page(request, "cluster.clusters", pk)


@role_required(Role.VIEWER)
def cluster(request: HttpRequest, pk: int) -> HttpResponse:
    """Show one cluster."""
    return _cluster_page(request, cluster_line(get_object_or_404(cluster_list(), pk=pk)))


def _cluster_page(request: HttpRequest, line: ClusterLine) -> HttpResponse:
    """Show how a cluster is, and with ``without`` what would become of it if these links were cut."""
    form = PastForm(request.GET)
    minutes = form.cleaned_data["minutes"] if form.is_valid() else PAST_MINUTES
    cluster, control, problem = line.cluster, None, ""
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
    refused = set(line.failing)
    shown: dict[str, Any] = {
        "line": line,
        "members": member_agents(line),
        "ring": member_picture(line),
        "probe_port": probe_port(cluster),
        "about": f"cluster:{cluster.pk}",
        "control": control,
        "problem": problem,
        "leader": leaders[0] if len(leaders) == 1 else "",
        "refused": outlook.refused if outlook else refused,
        "choices": PAST_CHOICES,
        "minutes": minutes,
        "axis": on_axis(cluster_past(cluster, since), since.timestamp(), now.timestamp()),
    }
    if hasattr(cluster, "deployment"):
        shown["switch"] = switch_status(cluster.deployment)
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
    context["crumbs"] = [(cluster.name, reverse("cluster_one", args=[cluster.pk]))]
    if form.is_valid():
        try:
            if request.method == "POST":
                protections.protection_apply(cluster=cluster, **form.cleaned_data, actor=request.user)
                return redirect(reverse("cluster_one", args=[cluster.pk], fragment="network"))
            context["plan"] = protections.protection_plan(cluster=cluster, **form.cleaned_data)
        except InvalidInputError as error:
            context["problem"] = f"The {error.field} {error.limit}"
    return render(request, "cluster/protection.html", context)

"""The pages of block lists and of groups, and the files that devices download."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from django.views.decorators.http import require_safe

from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.config.section import object_url
from nfvportal.portal.inventory.services import device_authenticate
from nfvportal.portal.lists.catalogue import PUBLIC_LISTS
from nfvportal.portal.lists.groups import group_uses
from nfvportal.portal.lists.models import ListVersion, RuleGroup
from nfvportal.portal.lists.selectors import lists_with_versions, running_jobs, uses_of
from nfvportal.portal.lists.services import host_of


@role_required(Role.VIEWER)
def index(request: HttpRequest) -> HttpResponse:
    """Show the lists with their versions, and the public ones that can be added."""
    jobs, rows = {job.params["id"]: job for job in running_jobs()}, list(lists_with_versions())
    lists = [
        {
            "row": row,
            "host": host_of(row.url),
            "uses": uses_of(row.name),
            "job": jobs.get(row.pk),
            "edit_url": object_url("block_lists", row.pk),
        }
        for row in rows
    ]
    offered = [
        (each, object_url("block_lists", name=each.name, url=each.url))
        for each in PUBLIC_LISTS.values()
        if all(row.url != each.url for row in rows)
    ]
    shown = {"lists": lists, "offered": offered, "add_url": object_url("block_lists")}
    return render(request, "lists/index.html", shown)


@role_required(Role.VIEWER)
def group_index(request: HttpRequest) -> HttpResponse:
    """Show the groups of addresses and ports, and what uses each."""
    uses = list(group_uses())
    groups = [
        {
            "row": row,
            "members": row.members,
            "uses": [use for use in uses if row.reference in use.references],
            "edit_url": object_url("rule_groups", row.pk),
        }
        for row in RuleGroup.objects.all()
    ]
    return render(request, "lists/groups.html", {"groups": groups, "add_url": object_url("rule_groups")})


@require_safe
def list_file(request: HttpRequest, sha256: str) -> HttpResponse:
    """Return a version to an administrator, or to a device that uses its list. Subscribers may not publish it."""
    device = device_authenticate(request.headers.get("Authorization", "").removeprefix("Bearer "))
    if device is None:
        return role_required(Role.ADMIN)(_file)(request, sha256)
    names = ListVersion.objects.filter(sha256=sha256).values_list("block_list__name", flat=True)
    users = {pk for name in names for use in uses_of(name) for pk in use.device_ids}
    return _file(request, sha256) if users & {device.pk, device.standby_for_id} else HttpResponse(status=403)


def _file(request: HttpRequest, sha256: str) -> HttpResponse:
    content = ListVersion.objects.filter(sha256=sha256).values_list("content", flat=True).first()
    if content is None:
        return HttpResponse(status=404)
    headers = {"Content-Disposition": f'attachment; filename="{sha256[:12]}.txt.gz"'}
    return HttpResponse(bytes(content), content_type="application/gzip", headers=headers)

"""The list of changes, and the generic pages of every section."""

from typing import Final

from django import forms
from django.db.models import CharField
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render
from django.utils.text import Truncator, capfirst

from nfvportal.plugins import Cell
from nfvportal.portal.accounts.access import Role, has_role, role_required, within_sites
from nfvportal.portal.config.changes.diffs import Differ, value_text
from nfvportal.portal.config.changes.fields import label_of
from nfvportal.portal.config.changes.maintenance import silences
from nfvportal.portal.config.changes.pages import change_page, object_page, section_or_404
from nfvportal.portal.config.changes.revert import Revert, RevertForm, may_revert, revert_obstacle
from nfvportal.portal.config.changes.selectors import (
    ChangeLine,
    change_lines,
    change_list,
    pending_devices,
    record_list,
)
from nfvportal.portal.config.changes.settings_area import section_title, settings_groups
from nfvportal.portal.config.entries import key_of
from nfvportal.portal.config.masks import masks_replaced, snapshot
from nfvportal.portal.config.models import ChangeSet
from nfvportal.portal.config.outcome import key_name
from nfvportal.portal.config.section import object_url
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.web.pages.listing import Column, listing_of
from nfvportal.portal.web.pages.widgets import MomentField, SuggestingInput

COLUMNS_SHOWN: Final = 4


class FilterForm(forms.Form):
    """Narrows the list of changes."""

    site = forms.CharField(required=False)
    user = forms.CharField(required=False)
    since = forms.DateTimeField(label="From", required=False, widget=MomentField.widget)
    until = forms.DateTimeField(label="To", required=False, widget=MomentField.widget)
    section = forms.CharField(required=False, widget=forms.HiddenInput)
    object = forms.CharField(required=False, widget=forms.HiddenInput)


@role_required(Role.VIEWER, by_site=True)
def changes(request: HttpRequest) -> HttpResponse:
    """List the changes that the user may see, newest first."""
    form = FilterForm(request.GET)
    sites = list(within_sites(Site.objects.all(), request.user, "pk").values_list("name", flat=True))
    form.fields["site"].widget = SuggestingInput(sites)
    form.full_clean()
    asked = form.cleaned_data.get
    site = asked("site", "").lower()
    records = record_list(
        request.user, site=site, section=asked("section", ""), object_id=asked("object", "")
    )
    if site not in ("", *sites) and not records.exists():
        form.add_error("site", "There is no such site.")
    rows = change_list(records, actor=asked("user", ""), since=asked("since"), until=asked("until"))
    listing = listing_of(request, rows.none() if form.errors else rows, (), find_in=["actor"])
    shown = {
        "form": form,
        "listing": listing,
        "changes": change_lines(list(listing.page), records, request.user),
    }
    return render(request, "changes/list.html", shown)


def _change(request: HttpRequest, pk: int) -> ChangeSet:
    """A rollout has no record before its first stage."""
    rows = (
        ChangeSet.objects.all()
        if has_role(request.user, Role.ADMIN)
        else change_list(record_list(request.user))
    )
    return get_object_or_404(rows, pk=pk)


@role_required(Role.VIEWER, by_site=True)
def change(request: HttpRequest, pk: int) -> HttpResponse:
    """Show a change, and which devices have not applied it."""
    row = _change(request, pk)
    listing = listing_of(request, record_list(request.user).filter(change_set=row), (), find_in=["key"])
    line = ChangeLine(row, list(map(Differ(), listing.page)), 0, pending_devices([row], request.user)[row.pk])
    shown = {
        "line": line,
        "row": row,
        "listing": listing,
        "obstacle": revert_obstacle(listing.page),
        "may_revert": may_revert(row, request.user),
    }
    return render(request, "changes/change.html", shown)


@role_required(Role.OPERATOR, by_site=True)
def revert(request: HttpRequest, pk: int) -> HttpResponse:
    """Preview and apply the inverse of a change."""
    plan = Revert(_change(request, pk), request.user)
    return change_page(request, lambda data: RevertForm(data, plan))


@role_required(Role.VIEWER, by_site=True)
def sections(request: HttpRequest) -> HttpResponse:
    """Show the index of Settings."""
    return render(request, "changes/sections.html", {"groups": settings_groups(request.user)})


@role_required(Role.VIEWER, by_site=True)
def objects(request: HttpRequest, section: str) -> HttpResponse:
    """List the objects of a section."""
    found = section_or_404(section, request)
    if section == "maintenance_windows":
        return silences(request)
    listed = [name for name in found.fields if name not in (*found.key, *found.secrets, *found.unrecorded)]
    names = [name for at, name in enumerate(listed) if at < COLUMNS_SHOWN or name == "is_active"]
    lookup, may_write = found.key_lookup or found.key[0], found.may_write(request.user)
    columns = [
        Column(str(capfirst(found.noun)), "name", lookup),
        *(Column(label_of(found, name)) for name in names),
    ]
    rows = found.visible_rows().order_by(lookup, "pk")
    texts = [
        each.name
        for each in rows.model._meta.fields
        if each.name in found.key and isinstance(each, CharField)
    ]
    listing, lines = listing_of(request, rows, columns, find_in=[lookup, *texts]), []
    for row in listing.page:
        data = masks_replaced(snapshot(found, row))
        first = Cell(key_name(key_of(found, data)), object_url(section, row.pk) if may_write else "")
        cells = [
            first,
            *(Cell(Truncator(value_text(found, name, data.get(name))).chars(80)) for name in names),
        ]
        lines.append([(column.title, cell) for column, cell in zip(columns, cells, strict=True)])
    shown = {
        "section": found,
        "title": section_title(found),
        "listing": listing,
        "rows": lines,
        "may_write": may_write,
    }
    return render(request, "changes/objects.html", shown)


@role_required(Role.VIEWER, by_site=True)
def edit(request: HttpRequest, section: str, pk: str | None = None) -> HttpResponse:
    """Add, change or delete an object; its section decides who may."""
    return object_page(request, section, pk)

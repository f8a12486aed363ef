"""One change at many sites: the selection, the new values, and their preview."""

from collections import defaultdict
from typing import Any, Final

from django import forms
from django.contrib.auth.models import User
from django.db.models import F, Q
from django.http import HttpRequest, HttpResponse, QueryDict
from django.shortcuts import redirect, render
from django.utils.text import capfirst, slugify

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import AnyUser, Role, role_required
from nfvportal.portal.config.changes.edits import Applied, edits_apply
from nfvportal.portal.config.changes.fields import default_of, field_value, form_fields
from nfvportal.portal.config.changes.forms import ChangeForm, problem_text
from nfvportal.portal.config.changes.pages import change_page, row_or_404, section_or_404
from nfvportal.portal.config.changes.rollout import rollout_start
from nfvportal.portal.config.engine import sections_for
from nfvportal.portal.config.entries import is_unchanged, key_of
from nfvportal.portal.config.masks import snapshot
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.outcome import Problem
from nfvportal.portal.config.section import Data, Edit
from nfvportal.portal.inventory.models import DeviceStatus, Site
from nfvportal.portal.inventory.selectors import site_tags
from nfvportal.portal.jobs.stages import pause_field, stage_size_field
from nfvportal.portal.notices.words import names_line
from nfvportal.portal.web.pages.form_layout import Step
from nfvportal.portal.web.pages.widgets import ChoicesField

# The preview tries so many sites. The others are validated in their stage.
MAX_TRIED: Final = 25
MANUAL: Final = "changes.md#change-many-sites"


class SelectionForm(forms.Form):
    """Which sites, and which of their settings."""

    what = forms.ChoiceField(label="Settings")
    named = forms.CharField(
        label="Only objects named", required=False, help_text="Optional, such as the network guests."
    )
    is_all = forms.BooleanField(label="All sites", required=False)
    tags = ChoicesField((), label="All sites with one of these tags")
    sites = ChoicesField((), label="These sites")

    def __init__(self, data: QueryDict | None, user: Any) -> None:
        super().__init__(data)
        self.parts = {
            f"{section.name}:{slugify(step.title)}": (section, step.title, names)
            for section in sections_for(user)
            if section.bulk_path and section.may_write(user)
            for step in section.steps or [Step("", list(section.fields))]
            if (
                names := [
                    name
                    for name in step.fields
                    if name
                    not in (
                        *section.key,
                        *section.fixed,
                        *section.secrets,
                        *section.unrecorded,
                        *section.individual,
                    )
                ]
            )
        }
        options = {
            "what": [
                (key, f"{capfirst(section.noun)}: {title}".strip(": "))
                for key, (section, title, _) in self.parts.items()
            ],
            "tags": [(tag, tag) for tag in site_tags()],
            "sites": list(Site.objects.values_list("name", "name")),
        }
        for name, choices in options.items():
            self.fields[name].choices = choices  # type: ignore[attr-defined]


class BulkForm(ChangeForm):
    """New values for some fields. Each has a choice that leaves it alone, or that adds to or removes from a list."""

    always_previews = True
    submit, confirm = "Preview", "Apply in stages"
    manual, back = MANUAL, "/sites/"

    def __init__(
        self, data: QueryDict | None, selection: SelectionForm, sites: dict[int, str], preset: QueryDict
    ) -> None:
        super().__init__(data)
        self._section, part, self._names = selection.parts[selection.cleaned_data["what"]]
        self._sites, self._named = sites, selection.cleaned_data["named"]
        self.heading = f"Change {len(sites):,} site{'s' * (len(sites) != 1)}: {part or self._section.noun}"
        self.intro = f"Selected: {names_line(list(sites.values()))}. Sites with a connected agent go first."
        for name, field in form_fields(self._section, self._names, {}).items():
            is_list = isinstance(default_of(self._section.fields[name]), list)
            modes = (
                {"add": "Add", "remove": "Remove", "set": "Replace with"} if is_list else {"set": "Set to"}
            )
            self.fields[f"{name}_mode"] = forms.ChoiceField(
                label=field.label,
                choices={"": "No change", **modes},
                required=False,
                initial="set" * (name in preset),
                widget=forms.Select({"data-mode": ""}),
            )
            field.label, field.initial = f"{field.label}: value", preset.get(name, field.initial)
            self.fields[name] = field
        self.steps = [Step("Settings", list(self.fields)), Step("Stages", ["stage_size", "pause_s"])]
        self.fields["stage_size"] = stage_size_field()
        self.fields["pause_s"] = pause_field(
            60, "A failed or rolled-back change, a lost agent or a new alarm stops the rest."
        )

    def apply(self, user: AnyUser, confirmed: str) -> Applied:
        """Return the preview, or start the rollout."""
        by_site = self._edits_by_site()
        if not by_site:
            raise InvalidInputError("", "Nothing would change at these sites.")
        groups = list(by_site.values())
        applied = edits_apply(
            [edit for each in groups[:MAX_TRIED] for edit in each], user, accept=lambda _: False
        )
        for edit in (edit for each in groups[MAX_TRIED:] for edit in each):
            values = edit.values or {}
            key, before = (
                key_of(self._section, edit.seen | values),
                {name: edit.seen.get(name) for name in values},
            )
            applied.records.append(
                ChangeRecord(section=edit.section, key=key, action="update", before=before, after=values)
            )
        if skipped := sorted(name for pk, name in self._sites.items() if pk not in by_site):
            applied.warnings.append(
                f"Nothing changes at {names_line(skipped)}: no {self._section.noun} there needs these values."
            )
        if len(groups) > MAX_TRIED:
            applied.warnings.append(
                f"The first {MAX_TRIED} sites were checked. The others are checked in their stage."
            )
        if confirmed == applied.digest:
            assert isinstance(user, User)
            pace = {name: self.cleaned_data[name] for name in ("stage_size", "pause_s")}
            applied.change_set, applied.is_saved = (
                rollout_start(edits=by_site, title=self.heading, user=user, **pace),
                True,
            )
        return applied

    def done(self, request: HttpRequest, applied: Applied) -> HttpResponse:
        """Show the change, with its progress."""
        assert applied.change_set
        return redirect(applied.change_set)

    def show_problem(self, problem: Problem) -> None:
        """Name the object, because it is one of many."""
        self.add_error(None, problem_text(problem))

    def _edits_by_site(self) -> dict[int, list[Edit]]:
        section, found = self._section, defaultdict(list)
        rows = section.rows().annotate(bulk_site=F(section.bulk_path)).filter(bulk_site__in=self._sites)
        for row in rows.order_by("pk"):
            stored = snapshot(section, row)
            if self._named in ("", key_of(section, stored)[-1]) and (values := self._values(stored)):
                found[row.bulk_site].append(
                    Edit(
                        section.name,
                        str(row.pk),
                        values,
                        {name: stored[name] for name in (*section.key, *values)},
                    )
                )
        defaults = {name: default_of(field) for name, field in section.fields.items()}
        for site, implied in section.implicit(self._sites):
            if self._named in ("", key_of(section, implied)[-1]) and (
                values := self._values(defaults | implied)
            ):
                key = {name: implied[name] for name in section.key}
                found[site].append(Edit(section.name, None, key | values))
        online = set(
            Site.objects.filter(pk__in=found, devices__status=DeviceStatus.ONLINE).values_list(
                "pk", flat=True
            )
        )
        return {pk: found[pk] for pk in sorted(found, key=lambda pk: (pk not in online, self._sites[pk]))}

    def _values(self, stored: Data) -> Data:
        values = {}
        for name in self._names:
            mode, value = (
                self.cleaned_data[f"{name}_mode"],
                field_value(self._section.fields[name], self.cleaned_data[name]),
            )
            if mode == "add":
                value = [*stored[name], *(each for each in value or () if each not in stored[name])]
            elif mode == "remove":
                value = [each for each in stored[name] if each not in (value or ())]
            if mode and not is_unchanged(self._section, stored, {name: value}):
                values[name] = value
        return values


@role_required(Role.ADMIN)
def bulk(request: HttpRequest) -> HttpResponse:
    """Select sites and settings, and then change them. ``?using=SECTION:ID`` selects the sites of an object."""
    selection = SelectionForm(request.GET if "what" in request.GET else None, request.user)
    selection.initial = {"tags": request.GET.getlist("tags")}
    if selection.is_valid():
        chosen = Q(name__in=selection.cleaned_data["sites"])
        for tag in selection.cleaned_data["tags"]:
            chosen |= Q(tags__contains=[tag])
        if using := request.GET.get("using"):
            name, _, pk = using.partition(":")
            section = section_or_404(name, request)
            chosen |= Q(pk__in=[site for _, site in section.sites_of([row_or_404(section, pk).pk])])
        chosen = Q() if selection.cleaned_data["is_all"] else chosen
        if sites := dict(Site.objects.filter(chosen).values_list("pk", "name")):
            # The selection's own parameters are no values, although a site has a field "tags".
            preset = request.GET if using else QueryDict()
            return change_page(request, lambda data: BulkForm(data, selection, sites, preset))
        selection.add_error("sites", "Select at least one tag or site.")
    return render(request, "changes/selection.html", {"form": selection})

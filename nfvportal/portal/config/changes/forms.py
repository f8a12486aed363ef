"""Forms that result in edits: of one object, of a deletion, and the base class of guided tasks."""

from collections.abc import Sequence
from typing import Any

from django import forms
from django.contrib import messages
from django.http import HttpRequest, HttpResponse, QueryDict
from django.shortcuts import redirect
from django.utils.html import format_html
from django.utils.text import capfirst

from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.config.changes.edits import Applied, edits_apply, effect_names
from nfvportal.portal.config.changes.fields import field_value, form_fields, label_of
from nfvportal.portal.config.engine import sections_for
from nfvportal.portal.config.entries import key_of
from nfvportal.portal.config.masks import snapshot
from nfvportal.portal.config.outcome import Problem, key_name
from nfvportal.portal.config.section import Data, Edit, Section, section_named
from nfvportal.portal.web.pages.form_layout import PageForm, Step
from nfvportal.portal.web.pages.widgets import SecretField, TextField

# In place of a preview's digest: a script that posts to a page cannot confirm anything.
UNSEEN = "unseen"


class ChangeForm(PageForm):
    """A subclass implements ``edits``. ``change_page`` previews and applies them.

    Attributes:
        always_previews: otherwise only a change with effects or warnings needs a confirmation.
        confirm: the label of the button that confirms.
        alternative: the name and label of a further button of a form without fields. The view handles it.
        origin: the page to return to, if the request or the view names one.
    """

    manual = "changes.md"
    always_previews = False
    confirm = "Confirm"
    success = "Saved."
    origin = ""
    alternative: tuple[str, str] | None = None

    def edits(self) -> list[Edit]:
        """Return the edits for ``cleaned_data``. Raises ``InvalidInputError``."""
        raise NotImplementedError

    def apply(self, user: AnyUser, confirmed: str) -> Applied:
        """Save the edits, or return their preview. ``confirmed`` is the digest of the preview that the user saw."""

        def accept(applied: Applied) -> bool:
            asks = self.always_previews or (applied.records and (applied.warnings or effect_names(applied)))
            # A secret is not sent back to the browser, so it would not survive a preview.
            if asks and confirmed not in (UNSEEN, applied.digest) and not self.typed_secrets():
                return False
            self.finish(applied)
            return True

        return edits_apply(self.edits(), user, title=self.heading, accept=accept)

    def finish(self, applied: Applied) -> None:
        """Write what is not configuration, in the same transaction."""

    def done(self, request: HttpRequest, applied: Applied) -> HttpResponse:
        """Return the response after the commit."""
        if applied.change_set:
            text = '<span>{} <a href="{}">View or revert this change</a></span>'
            messages.success(request, format_html(text, self.success, applied.change_set.get_absolute_url()))
        else:
            messages.info(request, "No setting has changed.")
        for warning in applied.warnings[:5]:
            messages.warning(request, warning)
        return redirect(self.back)

    def typed_secrets(self) -> list[str]:
        """Return the secret fields that have input."""
        return [
            name for name, field in self.fields.items() if isinstance(field, SecretField) and self[name].data
        ]

    def show_problem(self, problem: Problem) -> None:
        """Show a problem at its field, or else with the name of its object."""
        name = problem.field.partition("[")[0].partition(".")[0]
        if name in self.fields or not problem.section:
            self.show_error(problem.field, problem.message)
        else:
            self.add_error(None, problem_text(problem))


def problem_text(problem: Problem) -> str:
    """Return a problem in the terms of the pages."""
    if not problem.section:
        return str(problem)
    section = section_named(problem.section, None)
    parts = (
        f"{capfirst(section.noun)} {problem.name}",
        problem.field and label_of(section, problem.field),
        problem.message,
    )
    return ": ".join(filter(None, parts))


class SectionForm(ChangeForm):
    """Adds or changes one object of a section.

    Args:
        preset: values of a new object. Those of ``Section.fixed`` are not offered again.
        only: the fields to offer; by default, all.
    """

    deletion_heading = ""

    def __init__(
        self, data: QueryDict | None, section: Section, row: Any, preset: Data, only: Sequence[str] = ()
    ) -> None:
        self.section, self.row, self.preset = section, row, {} if row else preset
        self.stored = snapshot(section, row) if row else {}
        super().__init__(data, initial=self.stored)
        known = self.preset | self.stored
        names = [name for name in only or section.fields if not (name in section.fixed and name in known)]
        self.fields = form_fields(section, names, known)
        for name, field in self.fields.items():
            field.initial = self.preset.get(name, field.initial)
            is_needed = section.fields[name].required and not section.fields[name].allow_null
            field.required = row is None and is_needed and isinstance(field, TextField | forms.IntegerField)
        grouped = {name for step in section.steps for name in step.fields}
        self.steps = [
            *section.steps,
            Step("Other" if grouped else "", [name for name in names if name not in grouped]),
        ]
        self.name = key_name(key_of(section, known))
        self.heading = f"Edit {section.noun} {self.name}" if row else f"Add {section.noun}"
        if row is None and (owner := next((known[name] for name in section.fixed if name in known), "")):
            self.heading += f" to {owner}"
        self.manual, self.back = section.manual, self._page_of(row)
        if row:
            history = f"/config/changes/?section={section.name}&object={row.pk}"
            self.page_links = [("History", history), *([] if only else [("Delete", "?delete")])]
        self.extend()

    def extend(self) -> None:
        """Add fields, links or notices of a subclass."""

    def add_step(self, title: str, **fields: forms.Field) -> None:
        """Add fields that are not the section's."""
        self.fields |= fields
        self.steps = [*self.steps, Step(title, list(fields))]

    def values(self) -> Data:
        """Return the fields that the user has changed; of a new object, all that have a value."""
        sources = self.section.fields
        names = (
            self.changed_data if self.row else [name for name in self.fields if self[name].data is not None]
        )
        values = {
            name: field_value(sources[name], self.cleaned_data[name]) for name in names if name in sources
        }
        if self.row:
            return values
        hidden = {name: value for name, value in self.preset.items() if name not in self.fields}
        return hidden | {
            name: value
            for name, value in values.items()
            if value not in ("", None) or sources[name].allow_null or name in self.changed_data
        }

    def edits(self) -> list[Edit]:
        """Return the object's edit, and those that keep references to a renamed one intact."""
        section, values = self.section, self.values()
        edits = [Edit(section.name, self.row and self.row.pk, values, self.stored)]
        if self.row and "name" in values:
            for other in sections_for(section.actor):
                edits += other.follow_rename(section.name, self.stored, values["name"])
        return edits

    def dependents(self) -> list[str]:
        """Return what a deletion would break."""
        return list(self.section.dependents(self.row))

    def deletion(self) -> list[Edit]:
        """Return the edits that delete the object."""
        return [Edit(self.section.name, self.row.pk, None)]

    def done(self, request: HttpRequest, applied: Applied) -> HttpResponse:
        """Go to the page that shows the object."""
        if 0 in applied.rows and not self.origin:
            self.back = self._page_of(applied.rows[0])
        return super().done(request, applied)

    def _page_of(self, row: Any) -> str:
        return (row and self.section.page_of(row)) or f"/config/objects/{self.section.name}/"


class DeleteForm(ChangeForm):
    """Shows what goes with the object of a form, and then deletes it."""

    always_previews = True
    confirm = "Delete"
    success = "Deleted."

    def __init__(self, data: QueryDict | None, form: SectionForm) -> None:
        super().__init__(data)
        self._form, section = form, form.section
        self.heading, self.back = form.deletion_heading or f"Delete {section.noun} {form.name}", form.back
        self.notices = form.dependents()
        self.intro = section.loses and f"A revert does not bring back its {section.loses}."

    def edits(self) -> list[Edit]:
        """Return the deletion."""
        return self._form.deletion()

    def done(self, request: HttpRequest, applied: Applied) -> HttpResponse:
        """Avoid the deleted object's own page."""
        if self.back.rstrip("/").rpartition("/")[2] in (str(self._form.row.pk), self._form.name):
            self.back = f"/config/objects/{self._form.section.name}/"
        return super().done(request, applied)

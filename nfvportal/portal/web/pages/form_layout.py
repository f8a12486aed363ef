"""The base class of the portal's forms. ``templates/parts/form_page.html`` renders it."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from django import forms


@dataclass(frozen=True, slots=True)
class Step:
    """A group of a form's fields."""

    title: str
    fields: Sequence[str]
    hint: str = ""


class PageForm(forms.Form):
    """A form with a page of its own. Bind it with ``accounts.drafts.page_form``.

    ``initial`` holds the stored values, in which conflicts are detected. Defaults belong to the fields.

    Attributes:
        back: where Cancel leads.
        page_links: text and address of related pages.
    """

    heading = ""
    intro = ""
    manual = ""
    submit = "Save"
    back = ""
    steps: Sequence[Step] = ()
    page_links: Sequence[tuple[str, str]] = ()
    notices: Sequence[str] = ()
    seen_token = ""

    def bound_steps(self) -> list[tuple[Step, list[forms.BoundField]]]:
        """Return each step that has fields, with those."""
        steps = self.steps or [Step("", list(self.fields))]
        found = [(step, [self[name] for name in step.fields if name in self.fields]) for step in steps]
        return [(step, fields) for step, fields in found if fields or (not step.fields and step.hint)]

    def show_error(self, path: str, message: str) -> None:
        """Show an error at the field that its path starts with, or else above the form."""
        name, *rest = re.findall(r"[^.\[\]]+", path) or [""]
        if name in self.fields:
            place = ", ".join(f"row {int(each) + 1}" if each.isdecimal() else each for each in rest)
            self.add_error(name, f"{place}: {message}" if place else message)
        else:
            self.add_error(None, f"{path}: {message}" if path else message)

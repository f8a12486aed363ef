"""The two functions with which a view becomes an edit page."""

from collections.abc import Callable, Sequence
from pkgutil import resolve_name
from typing import Any

from django.core.exceptions import PermissionDenied, ValidationError
from django.http import Http404, HttpRequest, HttpResponse, QueryDict
from django.shortcuts import redirect, render
from django.utils.http import url_has_allowed_host_and_scheme
from django.utils.text import slugify

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.drafts import SEEN, page_form
from nfvportal.portal.config.changes.diffs import MAX_SHOWN, Differ
from nfvportal.portal.config.changes.edits import row_by_key
from nfvportal.portal.config.changes.forms import UNSEEN, ChangeForm, DeleteForm, SectionForm
from nfvportal.portal.config.outcome import ConfigError
from nfvportal.portal.config.section import Data, Section, section_named


def change_page(
    request: HttpRequest, build: Callable[[QueryDict | None], ChangeForm], back: str = ""
) -> HttpResponse:
    """Show a form, its preview, or its result. One without fields starts with its preview."""
    form, is_sent, shown = page_form(request, build), request.method == "POST", dict[str, Any]()
    if not form.fields and not form.is_bound:
        form = page_form(request, lambda _: build(QueryDict()))
    # Any other body would read as a form with every box cleared.
    is_sent &= request.content_type in ("application/x-www-form-urlencoded", "multipart/form-data")
    wanted = request.GET.get("back", "")
    is_local = (
        wanted.startswith("/") and wanted.isprintable() and url_has_allowed_host_and_scheme(wanted, None)
    )
    form.origin = wanted if is_local else back
    form.back = form.origin or form.back
    if form.is_valid() and (is_sent or (form.always_previews and not form.fields)):
        is_script = (
            is_sent and SEEN not in request.POST and (not form.always_previews or "delete" in request.POST)
        )
        try:
            applied = form.apply(request.user, UNSEEN if is_script else request.POST.get("_confirmed", ""))
        except ConfigError as error:
            for problem in error.problems:
                form.show_problem(problem)
        except InvalidInputError as error:
            form.show_error(error.field, error.limit)
        else:
            if applied.is_saved:
                return form.done(request, applied)
            shown = {
                "preview": applied,
                "is_outdated": "_confirmed" in request.POST,
                "diffs": list(map(Differ(), applied.records[:MAX_SHOWN])),
                "more_count": max(0, len(applied.records) - MAX_SHOWN),
                "effects": [effect() for effect in applied.effects],
            }
    for name in form.typed_secrets():
        form.add_error(name, "Enter it again: a secret is never sent back to the browser.")
    return render(request, "changes/form.html", {"form": form, **shown})


def object_page(
    request: HttpRequest,
    name: str,
    pk: object = None,
    *,
    preset: Data | None = None,
    only: Sequence[str] = (),
    form_class: Callable[..., SectionForm] | None = None,
    back: str = "",
) -> HttpResponse:
    """Add, change or delete an object of a section. It checks the user's rights.

    The query fills in a new object; ``?part=`` selects one group of fields, and ``?delete`` the deletion.

    Args:
        preset: values of a new object. If they are the key of a stored one, that is changed instead.
    """
    section = section_or_404(name, request)
    if not section.may_write(request.user):
        raise PermissionDenied(f"you may not change a {section.noun}")
    asked = {
        key: value for key, value in request.GET.items() if key in section.fields and str(value).isprintable()
    }
    given: Data = asked | (preset or {})
    is_keyed = pk is None and given.keys() >= set(section.key)
    if is_keyed and (found := row_by_key(section, [given[each] for each in section.key])):
        pk = found.pk
    row = None if pk is None else row_or_404(section, pk)
    is_deletion = row is not None and ("delete" in request.GET or "delete" in request.POST)
    if section.editor and not is_deletion:
        return redirect(section.page_of(row) if row else section.editor)
    only = only or next(
        (step.fields for step in section.steps if slugify(step.title) == request.GET.get("part")), ()
    )
    kind = form_class or (resolve_name(section.form) if section.form else SectionForm)
    if is_deletion:
        return change_page(
            request, lambda data: DeleteForm(data, kind(None, section, row, {}, section.key)), back
        )
    return change_page(request, lambda data: kind(data, section, row, given, only), back)


def section_or_404(name: str, request: HttpRequest) -> Section:
    """Return a section that the user may read."""
    if name not in registry().config_sections:
        raise Http404
    section = section_named(name, request.user)
    if not section.may_read(request.user):
        raise PermissionDenied(f"you may not see a {section.noun}")
    return section


def row_or_404(section: Section, pk: object) -> Any:
    """Return an object that the section's actor may see."""
    try:
        row = section.visible_rows().filter(pk=pk).first()
    except (ValueError, ValidationError):
        row = None
    if row is None:
        raise Http404
    return row

"""Admin pages of editable tables, with export and import."""

import json
from pkgutil import resolve_name
from typing import Any, Final

from django import forms
from django.contrib import admin, messages
from django.contrib.admin.options import BaseModelAdmin
from django.contrib.auth.models import User
from django.core.exceptions import PermissionDenied
from django.db import models, transaction
from django.db.models import QuerySet
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.urls import URLPattern, path

from nfvportal.common.checks import nested_at_most
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import split_list
from nfvportal.portal.accounts.read_only import WholeAdmin
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.inventory.tables.csv_exchange import (
    columns_of,
    table_import,
    table_read,
    table_rows,
    table_values,
)
from nfvportal.portal.inventory.tables.import_job import import_start
from nfvportal.portal.web.pages.fields import MacField, PortField, RateField, TableForm, value_kind
from nfvportal.portal.web.rest.table_export import table_response

MAX_ROWS_IN_REQUEST: Final = 100  # larger imports run as a job
EXPORT_ACTIONS: Final = ("export_xlsx", "export_excel_csv", "export_csv")
# Imported by name, because it builds on the inventory.
_CHANGES: Final = "nfvportal.portal.config.changes"
_FORM_FIELDS: Final = {"rate": RateField, "port": PortField, "mac": MacField}


class ImportForm(TableForm):
    """A table to import. The page sends ``dry_run`` first, and then confirms the preview."""

    dry_run = forms.BooleanField(required=False, initial=True, widget=forms.HiddenInput)


class WordsField(forms.JSONField):
    """A list of words as people type it, with spaces or commas between them; JSON is taken too."""

    widget = forms.TextInput(attrs={"size": 60})

    def to_python(self, value: Any) -> Any:
        """Return the words."""
        text = " ".join(value) if isinstance(value, list) else str(value or "").strip()
        if not text.startswith("["):
            return split_list(text)
        try:
            return nested_at_most("", list(json.loads(text)), 1)
        except (ValueError, TypeError, RecursionError) as error:
            raise forms.ValidationError(
                'must be values separated by spaces, or a JSON list like ["a", "b"]'
            ) from error

    def bound_data(self, data: Any, initial: Any) -> Any:
        """Show what was typed."""
        return data

    def prepare_value(self, value: Any) -> Any:
        """Show words with spaces between them."""
        return " ".join(map(str, value)) if isinstance(value, list) else value


AS_WORDS: Final[Any] = {models.JSONField: {"form_class": WordsField}}


class TypedFieldsAdmin(BaseModelAdmin[Any]):
    """Accepts lists, rates, ports and MAC addresses as users type them."""

    formfield_overrides = AS_WORDS

    def formfield_for_dbfield(self, db_field: Any, request: HttpRequest, **kwargs: Any) -> Any:
        """Return the form field for a model field."""
        kind = value_kind(db_field)
        if kind:
            kwargs["form_class"] = _FORM_FIELDS[kind]
        if kind == "rate":
            kwargs["label"] = f"{db_field.verbose_name.removesuffix(' bps').capitalize()} (Mbit/s)"
            kwargs |= {"unit_bps": 10**6, "help_text": "Another unit is accepted, as in 512k or 1G."}
        return super().formfield_for_dbfield(db_field, request, **kwargs)


class TableAdmin(TypedFieldsAdmin, WholeAdmin):
    """A table that people enter; ``csv_table`` is its name in ``CSV_TABLES``."""

    csv_table: str
    actions: Any = EXPORT_ACTIONS
    change_list_template = "admin/csv_list.html"

    @admin.action(description="Export as Excel workbook (.xlsx)", permissions=["view"])
    def export_xlsx(self, request: HttpRequest, queryset: QuerySet[Any]) -> HttpResponse:
        """Return the selected rows as a workbook."""
        return self._export(queryset, "xlsx")

    @admin.action(description="Export as CSV for Excel", permissions=["view"])
    def export_excel_csv(self, request: HttpRequest, queryset: QuerySet[Any]) -> HttpResponse:
        """Return the selected rows as CSV that Excel does not alter."""
        return self._export(queryset, "excel-csv")

    @admin.action(description="Export as CSV for scripts", permissions=["view"])
    def export_csv(self, request: HttpRequest, queryset: QuerySet[Any]) -> HttpResponse:
        """Return the selected rows as plain CSV."""
        return self._export(queryset, "csv")

    def get_urls(self) -> list[URLPattern]:
        """Add the import page."""
        return [path("import/", self.admin_site.admin_view(self.import_csv)), *super().get_urls()]

    def import_csv(self, request: HttpRequest) -> HttpResponse:
        """Import an uploaded or pasted table, all rows or none."""
        if not (self.has_add_permission(request) and self.has_change_permission(request)):
            raise PermissionDenied
        form = ImportForm(request.POST, request.FILES) if request.method == "POST" else ImportForm()
        shown: dict[str, Any] = {}
        if form.is_valid():
            try:
                result = self._import(request, form)
            except InvalidInputError as error:
                form.add_table_error(str(error))
            else:
                if isinstance(result, HttpResponse):
                    return result
                shown = result
        context = {
            **self.admin_site.each_context(request),
            **shown,
            "form": form,
            "title": f"Import {self.model._meta.verbose_name_plural}",
            "columns": columns_of(self.csv_table),
            "opts": self.model._meta,
        }
        return render(request, "admin/csv_import.html", context)

    def _export(self, queryset: QuerySet[Any], file_format: str) -> HttpResponse:
        rows = (
            table_rows(self.csv_table).filter(pk__in=queryset.values("pk")).order_by(*queryset.query.order_by)
        )
        values = table_values(self.csv_table, rows)
        return table_response(self.csv_table, list(columns_of(self.csv_table)), values, file_format)

    def _import(self, request: HttpRequest, form: ImportForm) -> HttpResponse | dict[str, Any]:
        """Import, or start a job that does, and return the redirect; or return what the preview shows."""
        table, (content, source), is_dry_run = self.csv_table, form.table_input, form.cleaned_data["dry_run"]
        assert isinstance(request.user, User)
        row_count = len(table_read(table, content, source).rows)
        if row_count > MAX_ROWS_IN_REQUEST and ("_confirmed" in request.POST or not is_dry_run):
            job = import_start(
                table=table, content=content, source=source, is_dry_run=is_dry_run, user=request.user
            )
            return redirect("job", job.id)
        with transaction.atomic():
            with journal(request.user) as recorder:
                done = table_import(
                    table=table,
                    text=content,
                    source=source,
                    actor=request.user,
                    is_dry_run=False,
                    first=MAX_ROWS_IN_REQUEST,
                )
            digest = resolve_name(f"{_CHANGES}.edits:Applied")(recorder.records).digest
            is_saved = not is_dry_run and request.POST.get("_confirmed", digest) == digest
            transaction.set_rollback(not is_saved)
        if is_saved:
            messages.success(request, f"Imported: {done}.")
            meta = self.model._meta
            return redirect(f"admin:{meta.app_label}_{meta.model_name}_changelist")
        return {
            "outcome": done,
            "diffs": list(map(resolve_name(f"{_CHANGES}.diffs:Differ")(), recorder.records)),
            "warnings": recorder.warnings,
            "digest": digest,
            "kept": form.keep(),
            "is_outdated": not is_dry_run,
            "unseen_count": max(0, row_count - MAX_ROWS_IN_REQUEST),
        }

"""Admin pages of what people enter: lists as words, CSV out and in."""

import json
from typing import Any, Final

from django import forms
from django.contrib import admin, messages
from django.core.exceptions import PermissionDenied
from django.db import models
from django.db.models import QuerySet
from django.http import HttpRequest, HttpResponse, HttpResponseRedirect
from django.shortcuts import render
from django.urls import URLPattern, path, reverse

from nfvportal.accounts.read_only import WholeAdmin
from nfvportal.inventory.api.csv_actions import csv_answer
from nfvportal.inventory.csv_exchange import columns_of, table_import, table_to_csv
from nfvportal.lib.errors import InvalidInputError

MAX_CSV_BYTES = 5_000_000


class CsvForm(forms.Form):
    """A CSV file to import."""

    file = forms.FileField()
    dry_run = forms.BooleanField(
        required=False, initial=True, help_text="Validate the file without saving anything."
    )

    def clean_file(self) -> str:
        """Return the file's text."""
        upload = self.cleaned_data["file"]
        if upload.size > MAX_CSV_BYTES:
            raise forms.ValidationError(f"must be at most {MAX_CSV_BYTES} bytes, is {upload.size}")
        try:
            return str(upload.read().decode("utf-8-sig"))
        except UnicodeDecodeError as error:
            raise forms.ValidationError("must be UTF-8 text") from error


class WordsField(forms.JSONField):
    """A list of words as people type it, with spaces or commas between them; JSON is taken too."""

    widget = forms.TextInput(attrs={"size": 60})

    def to_python(self, value: Any) -> Any:
        """Return the words."""
        text = " ".join(value) if isinstance(value, list) else str(value or "").strip()
        if not text.startswith("["):
            return text.replace(",", " ").split()
        try:
            return list(json.loads(text))
        except (ValueError, TypeError) as error:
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


class TableAdmin(WholeAdmin):
    """A table that people enter; ``csv_table`` is its name in ``CSV_TABLES``."""

    csv_table: str
    formfield_overrides = AS_WORDS
    actions: Any = ("export_csv",)
    change_list_template = "admin/csv_list.html"

    @admin.action(description="Export as CSV", permissions=["view"])
    def export_csv(self, request: HttpRequest, queryset: QuerySet[Any]) -> HttpResponse:
        """Return the chosen rows as CSV."""
        return csv_answer(self.csv_table, table_to_csv(self.csv_table, queryset))

    def get_urls(self) -> list[URLPattern]:
        """Add the import page."""
        return [path("import/", self.admin_site.admin_view(self.import_csv)), *super().get_urls()]

    def import_csv(self, request: HttpRequest) -> HttpResponse:
        """Import from a CSV file, all rows or none."""
        if not (self.has_add_permission(request) and self.has_change_permission(request)):
            raise PermissionDenied
        form = CsvForm(request.POST or None, request.FILES or None)
        if request.method == "POST" and form.is_valid():
            text, is_dry_run = form.cleaned_data["file"], form.cleaned_data["dry_run"]
            try:
                done = table_import(
                    table=self.csv_table, text=text, actor=request.user, is_dry_run=is_dry_run
                )
            except InvalidInputError as error:
                form.add_error("file", str(error))
            else:
                verb = "Dry run:" if is_dry_run else "Imported:"
                counts = f"{done.created} created, {done.updated} updated, {done.unchanged} unchanged."
                messages.success(request, f"{verb} {counts}")
                if not is_dry_run:
                    meta = self.model._meta
                    return HttpResponseRedirect(
                        reverse(f"admin:{meta.app_label}_{meta.model_name}_changelist")
                    )
        context = {
            **self.admin_site.each_context(request),
            "form": form,
            "title": f"Import {self.model._meta.verbose_name_plural}",
            "columns": columns_of(self.csv_table),
            "opts": self.model._meta,
        }
        return render(request, "admin/csv_import.html", context)

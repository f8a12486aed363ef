"""The device inventory in the admin: filters, search, CSV both ways, history, tokens."""

import json
from contextlib import suppress
from typing import Any

from django import forms
from django.contrib import admin, messages
from django.db.models import JSONField, QuerySet
from django.http import HttpRequest
from django.utils.html import format_html

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import parse_mac
from nfvportal.portal.accounts.read_only import ReadOnlyAdmin
from nfvportal.portal.accounts.sealing import without_secrets
from nfvportal.portal.inventory import services
from nfvportal.portal.inventory.kernel_needs import KernelWarningForm, kernel_warnings
from nfvportal.portal.inventory.models import DesiredState, Device, DeviceStatus, Interface, Link, Site
from nfvportal.portal.inventory.tables.table_admin import (
    EXPORT_ACTIONS,
    TableAdmin,
    TypedFieldsAdmin,
    WordsField,
)

STATUS_SYMBOLS = {"online": "●", "offline": "✕", "unknown": "○"}
MAX_FILTER_CHOICES = 100


class FewChoicesFilter(admin.RelatedFieldListFilter):
    """A filter that lists only the selected object when there are too many to list; the search finds the others."""

    def field_choices(self, field: Any, request: HttpRequest, model_admin: Any) -> list[tuple[Any, Any]]:
        """Return primary key and name of each choice."""
        rows = field.related_model._default_manager.all()
        if rows.count() > MAX_FILTER_CHOICES:
            rows = rows.filter(pk__in=[pk for pk in self.lookup_val or () if pk.isdecimal()])
        return [(row.pk, str(row)) for row in rows]

    def has_output(self) -> bool:
        """Keep a filter in the address in effect, however few choices are listed."""
        return bool(self.lookup_val) or super().has_output()


class AuditedAdmin(TableAdmin):
    """Writes through the inventory's services, so that the audit log sees the admin as well."""

    def save_model(self, request: HttpRequest, obj: Any, form: forms.ModelForm[Any], change: bool) -> None:
        """Save with an audit entry."""
        services.entity_save(entity=obj, actor=request.user)

    def get_deleted_objects(
        self, objs: Any, request: HttpRequest
    ) -> tuple[list[Any], dict[str, int], set[str], list[Any]]:
        """Name beforehand who would be left without any, as ``entity_delete`` does."""
        deleted, counts, needed, protected = super().get_deleted_objects(objs, request)
        return deleted, counts, needed, [*protected, *services.without_others(list(objs))]


class InterfaceInline(TypedFieldsAdmin, admin.TabularInline[Interface, Device]):
    """Interfaces within their device."""

    model = Interface
    extra = 0


@admin.register(Site)
class SiteAdmin(AuditedAdmin):
    """Sites."""

    csv_table = "sites"
    list_display = ("name", "title", "latitude", "longitude")
    search_fields = ("name", "title")
    formfield_overrides = {JSONField: {"form_class": WordsField}}

    def get_readonly_fields(self, request: HttpRequest, obj: Any = None) -> tuple[str, ...]:
        """Only the site's own form renames it, because that also updates the rules that name it."""
        return ("name",) if obj else ()


class DeviceAdminForm(KernelWarningForm, forms.ModelForm[Device]):
    """Warns of roles that the device's kernel cannot run."""

    def warnings(self) -> list[str]:
        """Return the warnings about the added roles."""
        added = [role for role in self.instance.roles if role not in self.initial.get("roles", ())]
        return kernel_warnings([self.instance], added)


@admin.register(Device)
class DeviceAdmin(AuditedAdmin):
    """Devices and their agents."""

    form = DeviceAdminForm
    csv_table = "devices"
    list_display = (
        "name",
        "site",
        "kind",
        "role_names",
        "shown_status",
        "last_seen_at",
        "agent_version",
        "token_prefix",
    )
    list_filter = ("status", "kind", ("site", FewChoicesFilter))
    list_select_related = ("site",)
    search_fields = ("name", "note", "site__name", "site__title", "interfaces__name")
    readonly_fields = (
        "shown_status",
        "status_since",
        "last_seen_at",
        "agent_version",
        "boot_id",
        "capabilities",
        "token_prefix",
        "token_rotated_at",
    )
    autocomplete_fields = ("site",)
    inlines = (InterfaceInline,)
    actions = ("rotate_token", *EXPORT_ACTIONS)

    def get_deleted_objects(self, objs: Any, request: HttpRequest) -> Any:
        """Refuse a device that is at work, and say what happens on one that is away."""
        if at_work := list(filter(None, map(services.why_kept, objs))):
            return [], {}, set(), at_work  # a headquarters has thousands of dependents
        deleted, counts, missing, protected = super().get_deleted_objects(objs, request)
        away = [
            f"{device} is offline: its configuration stays in effect until it reconnects, and is removed then"
            for device in objs
            if device.status == DeviceStatus.OFFLINE
        ]
        return [*deleted, *away], counts, missing, protected

    def delete_model(self, request: HttpRequest, obj: Device) -> None:
        """Delete, and tell how to clean up an enrolled machine."""
        super().delete_model(request, obj)
        if obj.token_hash:
            text = "To remove the agent, run <code>{}</code> on {}."
            messages.warning(request, format_html(text, services.UNINSTALL_COMMAND, obj.name))

    def save_formset(self, request: HttpRequest, form: Any, formset: Any, change: bool) -> None:
        """Save interfaces as their own page does."""
        formset.save(commit=False)
        for interface in formset.deleted_objects:
            services.entity_delete(entity=interface, actor=request.user)
        for interface in [*formset.new_objects, *(row for row, _ in formset.changed_objects)]:
            services.entity_save(entity=interface, actor=request.user)

    @admin.display(description="roles")
    def role_names(self, device: Device) -> str:
        """Return the roles in words."""
        return ", ".join(device.roles) or "none"

    @admin.display(description="agent", ordering="status")
    def shown_status(self, device: Device) -> str:
        """Return symbol and word, so that colour is not needed."""
        return f"{STATUS_SYMBOLS[device.status]} {device.status}"

    @admin.action(description="Rotate token (shows the new one once)", permissions=["change"])
    def rotate_token(self, request: HttpRequest, queryset: QuerySet[Device]) -> None:
        """Give each chosen device a new token."""
        for device in queryset:
            token = services.device_token_rotate(device=device, actor=request.user)
            text = format_html("Token of {}: <code>{}</code> It is shown only once.", device.name, token)
            messages.warning(request, text)


@admin.register(Interface)
class InterfaceAdmin(AuditedAdmin):
    """Interfaces."""

    csv_table = "interfaces"
    list_display = ("__str__", "device", "name", "mac", "addresses")
    list_filter = (("device__site", FewChoicesFilter), "device__kind")
    list_select_related = ("device",)
    search_fields = ("name", "device__name", "device__site__name", "mac")
    autocomplete_fields = ("device",)

    def get_search_results(self, request: HttpRequest, queryset: QuerySet[Any], search_term: str) -> Any:
        """Find an interface by its whole name too, e.g. gw-a:eth0, and by its MAC address in any notation."""
        with suppress(InvalidInputError):
            if (found := queryset.filter(mac=parse_mac("", search_term))).exists():
                return found, False
        return super().get_search_results(request, queryset, search_term.replace(":", " "))


@admin.register(Link)
class LinkAdmin(AuditedAdmin):
    """Links."""

    csv_table = "links"
    list_display = (
        "name",
        "kind",
        "a",
        "b",
        "capacity",
        "delay_ms",
        "provider",
        "cost_per_gb",
        "monthly_gb",
        "tunnel_port",
    )
    list_filter = ("kind", "provider")
    list_select_related = ("a__device", "b__device")
    search_fields = ("name", "provider", "a__device__name", "b__device__name")
    autocomplete_fields = ("a", "b")

    @admin.display(description="bandwidth", ordering="capacity_bps")
    def capacity(self, link: Link) -> str:
        """Return the capacity with its unit."""
        return f"{link.capacity_bps / 1e6:g} Mbit/s"


@admin.register(DesiredState)
class DesiredStateAdmin(ReadOnlyAdmin):
    """Desired states: to look at; they are made by the apps."""

    list_display = (
        "device",
        "role",
        "revision",
        "applied_revision",
        "applied_ok",
        "applied_error",
        "applied_at",
    )
    list_filter = ("role", "applied_ok")
    list_select_related = ("device",)
    exclude = ("spec",)
    readonly_fields = ("shown_spec",)

    @admin.display(description="desired state")
    def shown_spec(self, state: DesiredState) -> str:
        """Return the spec without its secrets."""
        return json.dumps(without_secrets(state.spec), indent=2, ensure_ascii=False)

"""``wan`` in the admin: site pairs with links and virtual subnets to set up, the rest to look at."""

import re
from dataclasses import replace
from typing import Any

from django import forms
from django.contrib import admin
from django.db.models import QuerySet
from django.forms.models import BaseInlineFormSet
from django.http import HttpRequest

from apps.wan.pairs.portal.drafts import Subnet
from apps.wan.pairs.portal.models import FailoverEvent, MapEpoch, SitePair, VirtualSubnet, WanLink
from apps.wan.pairs.portal.services import (
    OWN_FIELDS,
    pair_save,
)
from apps.wan.shared.portal.kernel_warnings import enabling_warnings, pair_needs
from nfvportal.portal.accounts.read_only import ReadOnlyAdmin
from nfvportal.portal.inventory.kernel_needs import KernelWarningForm
from nfvportal.portal.inventory.models import Link
from nfvportal.portal.inventory.tables.table_admin import TableAdmin

_FIELD = re.compile(r"(\w+)\[(\d+)\]\.?(\w*)")


class PartFormSet(BaseInlineFormSet[Any, SitePair, Any]):
    """Rows of a site pair. ``part`` is their field in the service's errors."""

    part: str

    def wanted(self) -> list[Any]:
        """Return the forms whose rows shall be there."""
        return [
            form
            for form in self.forms
            if form not in self.deleted_forms and (form.has_changed() or form.instance.pk)
        ]

    def clean(self) -> None:
        """Show what the service has refused at the row where it was typed."""
        super().clean()
        refusal = getattr(self.instance, "refusal", None)
        if refusal and (place := _FIELD.fullmatch(refusal.field)) and place[1] == self.part:
            for form in self.wanted()[int(place[2]) :][:1]:
                form.add_error(place[3] or "link", refusal.limit)


class LinkFormSet(PartFormSet):
    """The links of a pair."""

    part = "links"

    def values(self) -> list[Link]:
        """Return the links that were chosen."""
        return [form.instance.link for form in self.wanted()]


class SubnetFormSet(PartFormSet):
    """The virtual subnets of a pair."""

    part = "virtual_subnets"

    def add_fields(self, form: Any, index: int | None) -> None:
        """Offer the pair's own links as homes."""
        super().add_fields(form, index)
        homes = form.fields["home"]
        homes.queryset = WanLink.objects.filter(pair=self.instance.pk).select_related("link")
        homes.label_from_instance = lambda row: row.link.name

    def values(self) -> list[Subnet]:
        """Return the subnets as they were typed."""
        rows = [form.instance for form in self.wanted()]
        return [
            Subnet(row.index, row.prefix, row.is_default, row.home.link if row.home else None) for row in rows
        ]


class LinkInline(admin.TabularInline[WanLink, SitePair]):
    """Links within their pair."""

    model = WanLink
    formset = LinkFormSet
    autocomplete_fields = ("link",)
    extra = 0


class SubnetInline(admin.TabularInline[VirtualSubnet, SitePair]):
    """Virtual subnets within their pair."""

    model = VirtualSubnet
    formset = SubnetFormSet
    extra = 0

    def get_queryset(self, request: HttpRequest) -> QuerySet[VirtualSubnet]:
        """Leave out the automatic ones."""
        return super().get_queryset(request).filter(origin=VirtualSubnet.USER)


class SitePairForm(KernelWarningForm, forms.ModelForm[SitePair]):
    """Warns of options that a gateway's kernel cannot provide."""

    def warnings(self) -> list[str]:
        """Return the warnings about what this change enables."""
        pair = self.instance
        before = SitePair.objects.filter(
            pk=pair.pk, gateway_a=pair.gateway_a, gateway_b=pair.gateway_b
        ).first()
        return enabling_warnings([(pair, pair_needs(before) if before else ())])


@admin.register(SitePair)
class SitePairAdmin(TableAdmin):
    """Site pairs; the probe key is made by the portal and never shown. Everything is saved by the service at once."""

    list_display = ("name", "gateway_a", "gateway_b", "probe_interval_ms", "probe_multiplier")
    list_select_related = ("gateway_a", "gateway_b")
    search_fields = ("name", "gateway_a__name", "gateway_b__name")
    autocomplete_fields = ("gateway_a", "gateway_b")
    form = SitePairForm
    fields = OWN_FIELDS
    inlines = (LinkInline, SubnetInline)
    csv_table = "site-pairs"

    def save_model(self, request: HttpRequest, obj: SitePair, form: Any, change: bool) -> None:
        """Wait for links and subnets."""

    def save_related(self, request: HttpRequest, form: Any, formsets: Any, change: bool) -> None:
        """Save the pair with its links and subnets. A subnet whose preferred link was removed gets another."""
        for formset in formsets:
            formset.save(commit=False)  # only notes what changed, for the admin's own history
        links, subnets = (formset.values() for formset in formsets)
        subnets = [subnet if subnet.home in links else replace(subnet, home=None) for subnet in subnets]
        pair_save(pair=form.instance, links=links, subnets=subnets, actor=request.user)


@admin.register(MapEpoch)
class MapEpochAdmin(ReadOnlyAdmin):
    """Maps over time."""

    list_display = ("number", "pair", "mapping", "reason", "actor", "created_at")
    list_filter = ("actor",)
    list_select_related = ("pair",)
    search_fields = ("pair__name",)


@admin.register(FailoverEvent)
class FailoverEventAdmin(ReadOnlyAdmin):
    """Failovers over time."""

    list_display = (
        "detected_at",
        "wan_link",
        "direction",
        "detection_ms",
        "action_ms",
        "lost_ms",
        "restored_at",
    )
    list_filter = ("direction",)
    search_fields = ("wan_link__pair__name", "wan_link__link__name")
    list_select_related = ("wan_link__link", "wan_link__pair")

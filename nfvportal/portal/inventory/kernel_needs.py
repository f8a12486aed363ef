"""Compares what features need of a kernel, as the apps' manifests declare it, with what devices have reported.

Only a reported lack counts: an older agent reports nothing, and gets no warning.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from django import forms
from django.db import transaction
from django.utils.html import format_html
from django.utils.text import capfirst

from nfvportal.common import wire
from nfvportal.datapath.linux.capabilities import CAPABILITIES
from nfvportal.plugins.registry import registry
from nfvportal.portal.inventory.desired_states import device_announce
from nfvportal.portal.inventory.models import Device

ACCEPTED: Final = "accept_kernel_warnings"


@dataclass(frozen=True, slots=True)
class CapabilityLine:
    """A row of a device's page. ``effects`` say what follows from a lack."""

    title: str
    modules: str
    is_available: bool
    effects: Sequence[str]


def kernel_report(*, device_id: int, columns: Mapping[str, list[Any]]) -> None:
    """Store the capabilities that an agent has found after its hello."""
    rows = zip(columns.get("name", ()), columns.get("is_available", ()), strict=False)
    found = {name: value for name, value in rows if str(name) in CAPABILITIES and isinstance(value, bool)}
    with transaction.atomic():
        if device := Device.objects.select_for_update().only("capabilities").filter(pk=device_id).first():
            device.capabilities[wire.KERNEL_SUPPORT] = found
            device.save(update_fields=["capabilities"])
            device_announce(device_id)


def kernel_warnings(devices: Iterable[Device], needs: Iterable[str]) -> list[str]:
    """Return a sentence for each of these needs that a device cannot meet. Names that no app declares need nothing."""
    declared = registry().kernel_needs
    wanted = [declared[name] for name in dict.fromkeys(needs) if name in declared]
    return [
        f"{need.title} cannot work on {device.name}: its kernel lacks {' and '.join(lacking)}."
        for device in devices
        for need in wanted
        if not need.fallback and (lacking := _lacking(device, need.capabilities))
    ]


def capability_lines(device: Device) -> list[CapabilityLine]:
    """Return what a device has reported, lacks first."""
    reported, needs = _reported(device), registry().kernel_needs.values()
    lines = [
        CapabilityLine(
            name if each.title == name else capfirst(each.title.removeprefix("the ")),
            each.modules,
            reported[name],
            [
                f"{need.title} {need.fallback or 'cannot work'}."
                for need in needs
                if name in need.capabilities
            ],
        )
        for name, each in CAPABILITIES.items()
        if name in reported
    ]
    return sorted(lines, key=lambda line: line.is_available)


class KernelWarningForm(forms.BaseForm):
    """A mixin for forms that enable features: after a warning, they are valid only once the user has accepted it."""

    def warnings(self) -> list[str]:
        """Return the ``kernel_warnings`` for ``cleaned_data``, which is valid otherwise."""
        return []

    def full_clean(self) -> None:
        """Add the warnings, with a checkbox that accepts them."""
        super().full_clean()
        if self.is_bound and not self.errors and not self.data.get(ACCEPTED) and (found := self.warnings()):
            box = '{} <label class="field-check"><input type="checkbox" name="{}"> Continue anyway</label>'
            self.add_error(None, format_html(box, " ".join(found), ACCEPTED))


def _reported(device: Device) -> dict[str, bool]:
    reported = device.capabilities.get(wire.KERNEL_SUPPORT)
    items = reported.items() if isinstance(reported, dict) else ()
    return {name: value for name, value in items if isinstance(value, bool)}


def _lacking(device: Device, names: Iterable[str]) -> list[str]:
    reported = _reported(device)
    return [CAPABILITIES[name].title for name in names if reported.get(name) is False]

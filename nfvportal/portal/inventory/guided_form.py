"""Guided forms: a few numbered steps that configure devices for an app and end with their enrolment commands."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from django import forms
from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.drafts import page_form
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.inventory.enrolment import enrolment_open, join_line, portal_url
from nfvportal.portal.inventory.kernel_needs import KernelWarningForm, kernel_warnings
from nfvportal.portal.inventory.models import Device, DeviceKind, Interface, Site
from nfvportal.portal.inventory.services import Actor, Entity, entity_save
from nfvportal.portal.web.pages.form_layout import PageForm
from nfvportal.portal.web.pages.form_layout import Step as Step
from nfvportal.portal.web.pages.widgets import SuggestingInput


@dataclass(frozen=True, slots=True)
class Added:
    """What a form created.

    Args:
        devices: those that have no agent yet get an enrolment command.
        url: the page on which the user watches the result, and ``link`` its button's label.
        notes: what the user has to do besides enrolment, one sentence each.
    """

    title: str
    devices: Sequence[Device]
    url: str
    link: str
    notes: Sequence[str] = ()


class GuidedForm(KernelWarningForm, PageForm):
    """A subclass declares its fields and the class attributes, and implements ``add``."""

    submit = "Add"

    def add(self, actor: Actor) -> Added:
        """Create everything from ``cleaned_data``. It runs in one transaction.

        Raises:
            InvalidInputError: nothing is stored, and the message appears at the form field of that name.
        """
        raise NotImplementedError

    def kernel_needs(self) -> Sequence[str]:
        """Return the manifest's ``kernel_needs`` that ``cleaned_data`` asks of the device in the field ``name``."""
        return ()

    def warnings(self) -> list[str]:
        """Return what that device cannot do, if it exists already."""
        needs = self.kernel_needs()
        return kernel_warnings(Device.objects.filter(name=self.cleaned_data["name"]), needs) if needs else []


def site_field(**options: Any) -> forms.CharField:
    """Return a field for a site's name that suggests the existing sites."""
    options.setdefault("help_text", "An existing site, or the name of a new one.")
    widget = forms.TextInput({"list": "site-names", "autocomplete": "off"})
    return forms.CharField(max_length=64, widget=widget, **options)


def port_input(device: object) -> SuggestingInput:
    """Return a choice among the ports of the device with a name. A port that it has not reported can be typed."""
    rows = (
        Interface.objects.filter(device__name=str(device)).exclude(name="lo").values_list("name", "addresses")
    )
    return SuggestingInput({name: ", ".join(addresses) for name, addresses in rows})


def device_with_roles(
    *, name: str, site: str, kind: DeviceKind, roles: Sequence[str], actor: Actor, field: str = "name"
) -> Device:
    """Give the device of this name these roles. The device and its site are created if they do not exist.

    Raises:
        InvalidInputError: for ``site`` or for ``field``, if a name is invalid or the device is at another site.
    """
    device = Device.objects.select_related("site").filter(name=name).first()
    if device is not None and device.site.name != site:
        raise InvalidInputError(field, f"The device {name} already exists at the site {device.site.name}.")
    if device is None:
        place = Site.objects.filter(name=site).first() or _save(Site(name=site), "site", actor)
        device = Device(name=name, site=place, kind=kind)
    device.roles = list(dict.fromkeys([*device.roles, *roles]))
    return _save(device, field, actor)


def _save(entity: Entity, field: str, actor: Actor) -> Entity:
    try:
        return entity_save(entity=entity, actor=actor)
    except InvalidInputError as error:
        raise InvalidInputError(field, error.limit) from error


def guided_page(
    request: HttpRequest, form_class: type[GuidedForm], initial: dict[str, Any] | None = None
) -> HttpResponse:
    """Show a guided form, or what it added. The calling view checks the user's role."""
    form = page_form(request, lambda data: form_class(data, initial=initial))
    if request.method == "POST" and form.is_valid():
        try:
            with journal(request.user, title=form.heading) as recorder:
                added = form.add(request.user)
                commands = [
                    (device, _enrolment_command(request, device)) for device in dict.fromkeys(added.devices)
                ]
        except InvalidInputError as error:
            form.show_error(error.field, error.limit)
        else:
            shown = {"form": form, "added": added, "commands": commands, "warnings": recorder.warnings}
            return render(request, "parts/guided_done.html", shown)
    sites = Site.objects.values_list("name", flat=True)
    return render(request, "parts/form_page.html", {"form": form, "site_names": sites, "is_numbered": True})


def _enrolment_command(request: HttpRequest, device: Device) -> str:
    if device.token_hash:
        return ""
    return join_line(portal_url(request), enrolment_open(device=device, actor=request.user))

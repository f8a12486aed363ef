"""The guided form that adds one device."""

from django import forms

from nfvportal.portal.inventory.desired import SPECS
from nfvportal.portal.inventory.guided_form import Added, GuidedForm, Step, device_with_roles, site_field
from nfvportal.portal.inventory.models import Device, DeviceKind
from nfvportal.portal.inventory.services import Actor


class DeviceForm(GuidedForm):
    """A device with any roles, and its site if that is new."""

    heading = "Add a device"
    intro = "Register a Linux machine and get the command that installs its agent."
    manual = "devices.md#add-a-device"
    steps = (
        Step("Machine", ["name", "site", "kind"]),
        Step("Roles", ["roles"], "Optional. The apps' own forms assign roles together with their settings."),
    )

    name = forms.CharField(max_length=64, help_text="Lower-case letters, digits and . _ -")
    site = site_field()
    kind = forms.ChoiceField(choices=DeviceKind.choices)
    roles = forms.MultipleChoiceField(
        choices=[(role, role) for role in sorted(SPECS)],
        required=False,
        widget=forms.SelectMultiple({"size": 8}),
        help_text="Hold Ctrl or Command to select several.",
    )

    def clean_name(self) -> str:
        """Reject the name of an existing device."""
        name: str = self.cleaned_data["name"]
        if Device.objects.filter(name=name).exists():
            raise forms.ValidationError("A device with this name already exists.")
        return name

    def add(self, actor: Actor) -> Added:
        """Create the device."""
        device = device_with_roles(**self.cleaned_data, actor=actor)
        return Added(f"Device {device.name} added", [device], device.get_absolute_url(), "Open the device")

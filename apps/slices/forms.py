"""The form for a slice request. It only converts; ``formats.request`` validates."""

import json
import re
from typing import Any, Final

from django import forms

from apps.slices.formats.request import FIELDS, FIXED, TEMPLATES, Json
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.web.pages.fields import RateField
from nfvportal.portal.web.pages.form_layout import PageForm, Step
from nfvportal.portal.web.pages.json_field import StrictJSONField
from nfvportal.portal.web.pages.widgets import LongSelect

MATCH: Final = (
    "protocol",
    "source_prefix",
    "source_ports",
    "destination_prefix",
    "destination_ports",
    "dscp",
)
WINDOW: Final = ("days", "start_time", "end_time", "time_zone", "starts_at", "ends_at")
SECTIONS: Final = {
    "Sites": ("name", "title", "source", "destination"),
    "Traffic": MATCH,
    "Objectives": (
        *("guaranteed_bps", "reverse_guaranteed_bps", "max_bps", "priority"),
        *("latency_ms", "latency_percentile", "loss_ratio", "requires_encryption"),
    ),
    "Network functions": ("functions", "packet_bytes", "skips_site_chain"),
    "Time window": WINDOW,
}


def _text(help_text: str = "", **options: Any) -> forms.CharField:
    return forms.CharField(required=False, help_text=help_text, **options)


class SliceForm(PageForm):
    """Edits a request, or the defaults of a template. Matches after the first stay as they are."""

    manual = "slices/guide.md"
    steps = [Step(title, names) for title, names in SECTIONS.items()]

    name = forms.CharField(help_text=FIELDS["name"].description)
    title = _text(label="Display name")
    source = forms.ChoiceField(widget=LongSelect, help_text=FIELDS["source"].description)
    destination = forms.ChoiceField(widget=LongSelect, help_text=FIELDS["destination"].description)
    protocol = forms.ChoiceField(
        required=False, choices={"": "any", "tcp": "TCP", "udp": "UDP", "icmp": "ICMP"}
    )
    source_prefix = _text("Such as 10.1.0.0/24. Empty: any.")
    source_ports = _text()
    destination_prefix = _text("Required with network functions.")
    destination_ports = _text("Such as 5060, 5000-5010.")
    dscp = forms.IntegerField(label="DSCP", required=False)
    guaranteed_bps = RateField(label="Guaranteed rate (Mbit/s)", unit_bps=10**6)
    reverse_guaranteed_bps = RateField(
        label="Return rate (Mbit/s)", unit_bps=10**6, required=False, help_text="Empty: the same."
    )
    max_bps = RateField(
        label="Maximum rate (Mbit/s)", unit_bps=10**6, required=False, help_text="Optional cap."
    )
    priority = forms.IntegerField(initial=100, help_text="0 to 1000. Lower numbers degrade first.")
    latency_ms = forms.FloatField(label="Latency (ms)", required=False, help_text="Round trip.")
    latency_percentile = forms.TypedChoiceField(
        label="Percentile", coerce=int, choices={99: "p99", 95: "p95", 50: "p50"}
    )
    loss_ratio = forms.FloatField(label="Loss (%)", required=False, min_value=0, max_value=100)
    requires_encryption = forms.BooleanField(label="Only encrypted links", required=False)
    functions = _text(
        'NF types in order, such as: monitor, dpi. Or JSON: [{"type": "firewall", "params": {"default": "allow"}}]',
        widget=forms.Textarea({"rows": 2, "spellcheck": "false"}),
    )
    packet_bytes = forms.IntegerField(
        label="Mean packet size (bytes)", initial=FIELDS["packet_bytes"].default
    )
    skips_site_chain = forms.BooleanField(
        label="Skip the site's chain",
        required=False,
        help_text="The traffic then bypasses the site's firewall and IPS.",
    )
    days = _text("Such as mon-fri or sat, sun. Empty: every day.")
    start_time = _text("Such as 08:00.")
    end_time = _text()
    time_zone = _text("Such as Europe/Paris. Empty: UTC.")
    starts_at = _text("Such as 2030-01-31 08:00.", label="Valid from")
    ends_at = _text(label="Valid until")

    def __init__(self, data: Any, request: Json, *, is_new: bool) -> None:
        first, *self.more_matches = request.get("matches", [{}])
        self._template = request.get("template", "")
        initial = request | first | request.get("window", {})
        initial["days"] = ", ".join(initial.get("days", ()))
        initial["functions"] = json.dumps(request["functions"]) if request.get("functions") else ""
        initial["loss_ratio"] = request.get("loss_ratio") and round(request["loss_ratio"] * 100, 10)
        super().__init__(data, initial=initial)
        if is_new:
            self.heading, self.page_links = (
                "Request a slice",
                [(name, f"?template={name}") for name in TEMPLATES],
            )
            self.intro = "The links above start from a template."
        if self.more_matches:
            self.notices = [
                f"This form has the first match. The other {len(self.more_matches)} stay as they are."
            ]
        sites = [("", "–"), *Site.objects.values_list("name", "name")]
        for name, field in self.fields.items():
            field.disabled = name in FIXED and not is_new
            field.widget.attrs.pop("placeholder", None)
            if name in FIXED and isinstance(field, forms.ChoiceField):
                field.choices = sites

    def clean_functions(self) -> Any:
        """Accept type names or JSON."""
        text = self.cleaned_data["functions"]
        if text.startswith(("[", "{")):
            return StrictJSONField().to_python(text)
        return [{"type": name} for name in text.replace(",", " ").split()]

    def slice_request(self) -> Json:
        """Return the request of a valid form."""
        values = dict(self.cleaned_data)
        match, window = ({name: values.pop(name) for name in names} for names in (MATCH, WINDOW))
        values["loss_ratio"] = values["loss_ratio"] and round(values["loss_ratio"] / 100, 12)
        return values | {"template": self._template, "matches": [match, *self.more_matches], "window": window}

    def show_error(self, path: str, message: str) -> None:
        """The fields of the first match and of the window are the form's own."""
        if path.startswith("functions["):
            self.fields["functions"].widget.attrs |= {"data-error-field": path, "data-error": message}
        super().show_error(re.sub(r"^(matches\[0\]|window)\.", "", path), message)

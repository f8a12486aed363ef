"""What people fill in to plan a silence."""

from typing import Any

from django import forms
from django.utils import timezone

from nfvportal.accounts.access import AnyUser, sites_of, within_sites
from nfvportal.alarms.kinds import KINDS
from nfvportal.inventory.models import Site
from nfvportal.notices.models import Silence


class MomentField(forms.DateTimeField):
    """A moment in UTC; the page's script shows and takes it in the reader's time zone."""

    widget = forms.DateTimeInput(attrs={"type": "datetime-local", "data-utc": ""}, format="%Y-%m-%dT%H:%M")


def _kind_choices() -> list[tuple[str, str]]:
    """Return kinds of alarms by app, each app's kinds after the choice of all of them."""
    apps = {kind.partition(".")[0] for kind in KINDS}
    return [
        (name, f"{name}: all" if name in apps else f"{name.partition('.')[0]}: {KINDS[name].title}")
        for name in sorted({*apps, *KINDS})
    ]


class SilenceForm(forms.ModelForm[Silence]):
    """A silence or maintenance window; who is limited to some sites chooses one of them."""

    kinds = forms.MultipleChoiceField(
        choices=_kind_choices, required=False, label="Alarms", help_text="Select none for all alarms."
    )
    starts_at = MomentField(label="Start", initial=timezone.now)
    ends_at = MomentField(label="End")

    class Meta:
        model = Silence
        fields = ("reason", "site", "starts_at", "ends_at", "kinds")
        help_texts = {"site": ""}

    def __init__(self, *args: Any, user: AnyUser, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        site = self.fields["site"]
        assert isinstance(site, forms.ModelChoiceField)
        site.required = sites_of(user) is not None
        site.empty_label = None if site.required else "all sites"
        site.queryset = within_sites(Site.objects.all(), user, "pk")

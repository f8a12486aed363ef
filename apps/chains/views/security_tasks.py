"""What the guided tasks of the Security tab share, and *Turn on intrusion prevention*."""

from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from django import forms
from django.db.models import Q
from django.http import HttpRequest, HttpResponse, QueryDict

from apps.chains.engine.programs.library import shipped_manifests
from apps.chains.models import AttachmentPoint, Chain, FailurePolicy, RuleSet
from apps.chains.services.insertion import Function, Insertion
from apps.chains.specs import SURICATA_ROLE
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import quoted
from nfvportal.portal.accounts.access import AnyUser, Role, role_required
from nfvportal.portal.config.changes.edits import Applied
from nfvportal.portal.config.changes.forms import ChangeForm
from nfvportal.portal.config.changes.pages import change_page
from nfvportal.portal.config.section import Edit
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.inventory.site_networks import network_prefixes
from nfvportal.portal.web.pages.form_layout import Step
from nfvportal.portal.web.pages.widgets import ChoicesField, SuggestingInput, TextField

GATEWAY_ROLE: Final = "wan.gateway"
IPS: Final = "suricata_ips"
GATEWAYS_MAX, SUGGESTIONS_MAX = 200, 500
PUBLIC_RULES: Final = {
    "name": "et-open",
    "url": "https://rules.emergingthreats.net/open/suricata-7.0/emerging.rules.tar.gz",
}
WHERE: Final = Step("Where", ["site", "tag", "networks"])
FAILURE: Final = Step("Options", ["on_failure"])


class PreviewedTask(ChangeForm):
    """A task of the Security tab. ``edits`` may add ``warnings`` to the preview."""

    always_previews = True
    submit, confirm = "Preview", "Apply"
    success = "Saved. The Security tab of a site shows when it is in force."
    manual = "chains/security.md"
    back = "/sites/?tab=security"

    def __init__(self, data: QueryDict | None) -> None:
        super().__init__(data)
        self.warnings: list[str] = []

    def apply(self, user: AnyUser, confirmed: str) -> Applied:
        """Add the notices to the preview."""
        applied = super().apply(user, confirmed)
        applied.warnings = self.warnings + applied.warnings
        return applied


class SecurityTask(PreviewedTask):
    """Adds a function to some networks, at one site or at all with a tag. A subclass implements ``function``."""

    site = TextField(required=False)
    tag = forms.ChoiceField(label="Or all sites with the tag", required=False)
    networks = ChoicesField((), help_text="Select none for all networks, including future ones.")
    on_failure = forms.ChoiceField(
        label="While a gateway's agent is down",
        choices=[
            (FailurePolicy.CLOSED, "Block all traffic"),
            (FailurePolicy.OPEN, "Pass traffic unfiltered"),
        ],
        initial=AttachmentPoint._meta.get_field("on_failure").get_default,
        help_text="A gateway that has chains keeps its own setting.",
    )

    def __init__(self, data: QueryDict | None, site: Site | None) -> None:
        super().__init__(data)
        sites = Site.objects.filter(devices__roles__contains=[GATEWAY_ROLE]).distinct()
        self.fields["site"].widget = SuggestingInput(sites.values_list("name", flat=True)[:SUGGESTIONS_MAX])
        self.fields["site"].initial = site and site.name
        tags = sorted({tag for tags in sites.values_list("tags", flat=True) for tag in tags})
        choose(self.fields["tag"], {"": "", **{tag: tag for tag in tags}})
        if not tags:
            del self.fields["tag"]
        names = {name for each in _gateways(Q(site=site) if site else Q()) for name in network_prefixes(each)}
        choose(self.fields["networks"], {name: name for name in sorted(names)})
        if site:
            self.back = security_tab(site)

    def function(self) -> Function:
        """Return what to add."""
        raise NotImplementedError

    def edits(self) -> list[Edit]:
        """Return the edits of all gateways."""
        wanted, function = self.cleaned_data["networks"], self.function()
        taken, edits = set(Chain.objects.values_list("name", flat=True)), []
        has_found = False
        for gateway in self._chosen_gateways():
            own = [name for name in wanted if name in network_prefixes(gateway)]
            if lacking := [name for name in wanted if name not in own]:
                self.warnings.append(f"{gateway} has no network {', '.join(lacking)}.")
            if own or not wanted:
                insertion = Insertion(gateway, own, function, self.cleaned_data["on_failure"], taken)
                edits += insertion.edits()
                self.warnings += insertion.notices
                has_found = True
        if not has_found:
            raise InvalidInputError("networks", "None of these sites has one of these networks.")
        return edits

    def _chosen_gateways(self) -> Sequence[Device]:
        """A tag counts in place of the site, which the form may have come with."""
        name, tag = self.cleaned_data["site"], self.cleaned_data.get("tag")
        if not (name or tag):
            raise InvalidInputError("site", "Enter a site, or select a tag.")
        gateways = _gateways(Q(site__tags__contains=[tag]) if tag else Q(site__name__iexact=name))
        if not gateways:
            raise InvalidInputError("site", f"There is no site {quoted(name)} with a gateway.")
        if len(gateways) > GATEWAYS_MAX:
            raise InvalidInputError("tag", f"One change covers at most {GATEWAYS_MAX} gateways.")
        if not tag:
            self.back = self.origin or security_tab(gateways[0].site)
        return gateways


class IntrusionPreventionForm(SecurityTask):
    """Adds Suricata as an IPS."""

    heading = "Turn on intrusion prevention"
    intro = (
        "Suricata on the gateway inspects the traffic of these networks, and drops what matches a severe signature. "
        "Other matches are alerts. A public rule set needs several hundred MB of memory."
    )
    steps = (Step("Signatures", ["rule_set", "drop_severity"]), WHERE, FAILURE)

    rule_set = forms.ChoiceField(help_text="Add others under Chains, Rule sets.")
    SEVERITIES: Final = {
        "high": "High severity",
        "medium": "High and medium severity",
        "low": "All severities",
    }
    drop_severity = forms.ChoiceField(label="Drop", choices=list(SEVERITIES.items()))

    def __init__(self, data: QueryDict | None, site: Site | None) -> None:
        super().__init__(data, site)
        self._rule_sets = list(RuleSet.objects.order_by("name").values_list("name", flat=True))
        choices = {name: name for name in self._rule_sets}
        choices.setdefault(PUBLIC_RULES["name"], "Emerging Threats Open, downloaded daily")
        choose(self.fields["rule_set"], choices)
        self.fields["drop_severity"].initial = shipped_manifests()[IPS].checked({})["drop_severity"]

    def function(self) -> Function:
        """Return the IPS."""
        params = {
            "rule_sets": [self.cleaned_data["rule_set"]],
            "drop_severity": self.cleaned_data["drop_severity"],
        }
        return Function(IPS, "ips", "Intrusion prevention", params, is_shared=True, role=SURICATA_ROLE)

    def edits(self) -> list[Edit]:
        """Also add the public rule set, if it is new."""
        is_new = self.cleaned_data["rule_set"] not in self._rule_sets
        return [*([Edit("chains.rule_sets", None, dict(PUBLIC_RULES))] if is_new else []), *super().edits()]


def choose(field: forms.Field, choices: dict[str, str]) -> None:
    """Set the choices of a field."""
    assert isinstance(field, forms.ChoiceField)
    field.choices = list(choices.items())


def _gateways(selection: Q) -> list[Device]:
    rows = Device.objects.filter(selection, roles__contains=[GATEWAY_ROLE], standby_for=None)
    return list(rows.select_related("site", "attachment_point").order_by("name")[: GATEWAYS_MAX + 1])


def security_tab(site: Site) -> str:
    """Return the address of a site's Security tab."""
    return f"{site.get_absolute_url()}security/"


def task_page(request: HttpRequest, form: Any, **arguments: Any) -> HttpResponse:
    """Show a task for the site in the query string."""
    name = request.GET.get("site", "")
    site = Site.objects.filter(name=name).first() if name.isprintable() else None
    return change_page(request, partial(form, site=site, **arguments))


@role_required(Role.ADMIN)
def intrusion_prevention(request: HttpRequest) -> HttpResponse:
    """Show the task; ``?site=`` preselects a site."""
    return task_page(request, IntrusionPreventionForm)

"""The guided tasks *Block websites*, *Unblock websites* and *Turn on intrusion prevention*."""

import re
from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from django import forms
from django.db.models import Q
from django.http import Http404, HttpRequest, HttpResponse, QueryDict

from apps.chains.engine.programs.library import shipped_manifests
from apps.chains.models import AttachmentPoint, Chain, FailurePolicy, RuleSet
from apps.chains.selectors.devices import devices_with_role
from apps.chains.services.insertion import Function, Insertion
from apps.chains.services.unblocking import blocked_names, unblocking_edits
from apps.chains.specs import CLASSIFIER_ROLE, SURICATA_ROLE
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.domain_names import ascii_name
from nfvportal.common.inputs.values import quoted
from nfvportal.portal.accounts.access import AnyUser, Role, role_required
from nfvportal.portal.config.changes.edits import Applied
from nfvportal.portal.config.changes.forms import ChangeForm
from nfvportal.portal.config.changes.pages import change_page
from nfvportal.portal.config.section import Edit
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.inventory.site_networks import network_prefixes
from nfvportal.portal.web.pages.form_layout import Step
from nfvportal.portal.web.pages.widgets import ChoicesField, ListField, SuggestingInput, TextField

GATEWAY_ROLE: Final = "wan.gateway"
IPS: Final = "suricata_ips"
GATEWAYS_MAX, SUGGESTIONS_MAX = 200, 500
PUBLIC_RULES: Final = {
    "name": "et-open",
    "url": "https://rules.emergingthreats.net/open/suricata-7.0/emerging.rules.tar.gz",
}
_HOST: Final = re.compile(r"([a-z0-9_]([a-z0-9_-]{0,62})\.)*[a-z0-9]([a-z0-9-]{0,62})")
_WHERE: Final = Step("Where", ["site", "tag", "networks"])
_FAILURE: Final = Step("Options", ["on_failure"])


class SecurityTask(ChangeForm):
    """Adds a function to some networks, at one site or at all with a tag. A subclass implements ``function``."""

    always_previews = True
    submit, confirm = "Preview", "Apply"
    success = "Saved. The Security tab of a site shows when it is in force."
    manual = "chains/security.md"
    back = "/sites/?tab=security"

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
        self._warnings: list[str] = []
        sites = Site.objects.filter(devices__roles__contains=[GATEWAY_ROLE]).distinct()
        self.fields["site"].widget = SuggestingInput(sites.values_list("name", flat=True)[:SUGGESTIONS_MAX])
        self.fields["site"].initial = site and site.name
        tags = sorted({tag for tags in sites.values_list("tags", flat=True) for tag in tags})
        _choose(self.fields["tag"], {"": "", **{tag: tag for tag in tags}})
        if not tags:
            del self.fields["tag"]
        names = {name for each in _gateways(Q(site=site) if site else Q()) for name in network_prefixes(each)}
        _choose(self.fields["networks"], {name: name for name in sorted(names)})
        if site:
            self.back = _security_tab(site)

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
                self._warnings.append(f"{gateway} has no network {', '.join(lacking)}.")
            if own or not wanted:
                insertion = Insertion(gateway, own, function, self.cleaned_data["on_failure"], taken)
                edits += insertion.edits()
                self._warnings += insertion.notices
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
            self.back = self.origin or _security_tab(gateways[0].site)
        return gateways

    def apply(self, user: AnyUser, confirmed: str) -> Applied:
        """Add the notices to the preview."""
        applied = super().apply(user, confirmed)
        applied.warnings = self._warnings + applied.warnings
        return applied


class BlockWebsitesForm(SecurityTask):
    """Adds a URL filter."""

    heading = "Block websites"
    intro = (
        "The gateway drops HTTP and HTTPS connections to these names and their subdomains. "
        "It also blocks HTTP/3 for these networks, so that browsers use HTTPS."
    )
    steps = (Step("Websites", ["websites"]), _WHERE, _FAILURE)

    websites = ListField(
        widget=forms.Textarea({"rows": 4, "placeholder": "example.com", "spellcheck": "false"}),
        max_length=100_000,
        help_text="One name per line. Of a whole address, only the name counts.",
    )

    def clean_websites(self) -> list[str]:
        """Return the host names."""
        return list(dict.fromkeys(map(_host_of, self.cleaned_data["websites"])))

    def function(self) -> Function:
        """Return the filter."""
        params = {"blocked": self.cleaned_data["websites"], "blocks_quic": True}
        return Function("url_filter", "web-filter", "Blocked websites", params)


class UnblockWebsitesForm(ChangeForm):
    """Removes names from the URL filters of one site."""

    heading = "Unblock websites"
    always_previews = True
    submit, confirm = SecurityTask.submit, SecurityTask.confirm
    success, manual = SecurityTask.success, SecurityTask.manual
    steps = (Step("Websites", ["websites", "others"]),)

    websites = ChoicesField(())
    others = ListField(label="Or enter names", required=False, help_text="As they were blocked.")

    def __init__(self, data: QueryDict | None, site: Site | None) -> None:
        super().__init__(data)
        if site is None:
            raise Http404("Open this page from a site's Security tab.")
        self.back = _security_tab(site)
        self._classifiers = list(devices_with_role(CLASSIFIER_ROLE).filter(site=site))
        self._blocked = blocked_names(self._classifiers)
        _choose(self.fields["websites"], {name: name for name in self._blocked[:SUGGESTIONS_MAX]})

    def edits(self) -> list[Edit]:
        """Return the edits of the site's chains."""
        names = {*self.cleaned_data["websites"], *self.cleaned_data["others"]}
        if not names:
            raise InvalidInputError("websites", "Select a website.")
        if unknown := names.difference(self._blocked):
            raise InvalidInputError("others", f"{quoted(min(unknown))} is not blocked at this site.")
        return list(unblocking_edits(self._classifiers, names))


class IntrusionPreventionForm(SecurityTask):
    """Adds Suricata as an IPS."""

    heading = "Turn on intrusion prevention"
    intro = (
        "Suricata on the gateway inspects the traffic of these networks, and drops what matches a severe signature. "
        "Other matches are alerts. A public rule set needs several hundred MB of memory."
    )
    steps = (Step("Signatures", ["rule_set", "drop_severity"]), _WHERE, _FAILURE)

    rule_set = forms.ChoiceField(help_text="Add others under Chains, Rule sets.")
    drop_severity = forms.ChoiceField(
        label="Drop",
        choices=[
            ("high", "High severity"),
            ("medium", "High and medium severity"),
            ("low", "All severities"),
        ],
    )

    def __init__(self, data: QueryDict | None, site: Site | None) -> None:
        super().__init__(data, site)
        self._rule_sets = list(RuleSet.objects.order_by("name").values_list("name", flat=True))
        choices = {name: name for name in self._rule_sets}
        choices.setdefault(PUBLIC_RULES["name"], "Emerging Threats Open, downloaded daily")
        _choose(self.fields["rule_set"], choices)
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


def _choose(field: forms.Field, choices: dict[str, str]) -> None:
    assert isinstance(field, forms.ChoiceField)
    field.choices = list(choices.items())


def _gateways(selection: Q) -> list[Device]:
    rows = Device.objects.filter(selection, roles__contains=[GATEWAY_ROLE], standby_for=None)
    return list(rows.select_related("site", "attachment_point").order_by("name")[: GATEWAYS_MAX + 1])


def _security_tab(site: Site) -> str:
    return f"{site.get_absolute_url()}security/"


def _host_of(text: str) -> str:
    """Return the host name in a name, a wildcard or a URL.

    >>> _host_of("https://WWW.Example.com:8443/a?b"), _host_of("*.example.com.")
    ('www.example.com', 'example.com')
    """
    host = re.split("[/:?#]", re.sub("^[a-zA-Z]+://", "", text))[0].removeprefix("*").strip(".")
    try:
        name = ascii_name(host).decode().lower()
    except UnicodeError:
        name = ""
    if not _HOST.fullmatch(name):
        raise forms.ValidationError(f"{quoted(text)} is not a name such as example.com.")
    return name


def _task_page(request: HttpRequest, form: Any) -> HttpResponse:
    name = request.GET.get("site", "")
    site = Site.objects.filter(name=name).first() if name.isprintable() else None
    return change_page(request, partial(form, site=site))


@role_required(Role.ADMIN)
def block_websites(request: HttpRequest) -> HttpResponse:
    """Show the task; ``?site=`` preselects a site."""
    return _task_page(request, BlockWebsitesForm)


@role_required(Role.ADMIN)
def unblock_websites(request: HttpRequest) -> HttpResponse:
    """Show the task for ``?site=``."""
    return _task_page(request, UnblockWebsitesForm)


@role_required(Role.ADMIN)
def intrusion_prevention(request: HttpRequest) -> HttpResponse:
    """Show the task; ``?site=`` preselects a site."""
    return _task_page(request, IntrusionPreventionForm)

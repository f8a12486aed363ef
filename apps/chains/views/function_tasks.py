"""The guided tasks that change or turn off a site's web filter or IPS."""

from copy import deepcopy
from functools import partial
from typing import Any, Final

from django import forms
from django.http import Http404, HttpRequest, HttpResponse, QueryDict
from django.shortcuts import get_object_or_404

from apps.chains.engine.programs.library import shipped_manifests
from apps.chains.formats.websites import URL_FILTER, allowed_of
from apps.chains.mapping import definition_of
from apps.chains.models import Appliance, Chain, Deployment, RuleSet
from apps.chains.selectors.attachments import classifier_for
from apps.chains.selectors.readiness import chains_for
from apps.chains.services.deployment_requests import chains_with_state
from apps.chains.services.insertion import require_live
from apps.chains.specs import CLASSIFIER_ROLE, SERVER_ROLE, SURICATA_ROLE, attachment_of
from apps.chains.views.security_tasks import (
    GATEWAY_ROLE,
    IPS,
    IntrusionPreventionForm,
    PreviewedTask,
    SecurityTask,
    choose,
    security_tab,
)
from apps.chains.views.website_tasks import LISTS_HELP, BlockWebsitesForm, OfferedLists, lines_field
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.config.changes.pages import change_page
from nfvportal.portal.config.outcome import Problem
from nfvportal.portal.config.section import Edit
from nfvportal.portal.inventory.site_networks import network_prefixes
from nfvportal.portal.web.pages.form_layout import Step
from nfvportal.portal.web.pages.widgets import ChoicesField

# TABLE: NF type -> what the Security tab calls it.
GUIDED: Final = {URL_FILTER: "web filter", IPS: "intrusion prevention"}
_WHERE: Final = Step("Where", ["networks", "on_failure"])


class FunctionTask(PreviewedTask):
    """A task about the NF at ``index`` of a row of ``chains_with_state``."""

    def __init__(self, data: QueryDict | None, chain: Chain, index: int) -> None:
        super().__init__(data)
        self.chain, self.draft = chain, deepcopy(definition_of(chain))
        self.nf = self.draft["nfs"][index]
        try:
            self.classifier = classifier_for(self.draft)
        except InvalidInputError as error:
            raise Http404("This chain has no attachment point.") from error
        self.back = security_tab(self.classifier.site)
        self.subject = f"{GUIDED[self.nf['type']]} at {self.classifier.site}"

    def chain_edit(self) -> Edit:
        """Return the edit that deploys the draft."""
        require_live(self.chain)
        values = {"nfs": self.draft["nfs"], "match": self.draft["match"], "deployed": True}
        return Edit("chains.chains", self.chain.pk, values)


class TurnOffForm(FunctionTask):
    """Removes a function, a chain that has no other, and what a gateway without chains no longer needs."""

    def __init__(self, data: QueryDict | None, chain: Chain, index: int) -> None:
        super().__init__(data, chain, index)
        self.heading = f"Turn off the {self.subject}"
        self.intro = (
            f"Traffic will no longer pass {self.nf['name']} of the chain {chain}. You can revert this change."
        )

    def edits(self) -> list[Edit]:
        """Return the edits."""
        if others := [nf for nf in self.draft["nfs"] if nf is not self.nf]:
            self.draft["nfs"] = others
            return [self.chain_edit()]
        return [Edit("chains.chains", self.chain.pk, None, is_undo=True), *self._gateway_edits()]

    def _gateway_edits(self) -> list[Edit]:
        gateway, point = self.classifier, attachment_of(self.classifier)
        placed = (
            Deployment.objects.filter(is_installed=True)
            .exclude(chain=self.chain)
            .values_list("device_ids", flat=True)
        )
        is_needed = (
            Chain.objects.filter(chains_for(gateway)).exclude(pk=self.chain.pk).exists()
            or Appliance.objects.filter(device=gateway).exists()
            or any(gateway.pk in ids.values() for ids in placed)
        )
        if is_needed or GATEWAY_ROLE not in gateway.roles or SERVER_ROLE not in gateway.roles:
            return []
        roles = [each for each in gateway.roles if each not in (CLASSIFIER_ROLE, SERVER_ROLE, SURICATA_ROLE)]
        return [
            *([Edit("chains.attachment_points", point.pk, None)] if point.pk else []),
            Edit("devices", gateway.pk, {"roles": roles}, {"roles": gateway.roles}),
        ]


class ChangeTask(FunctionTask):
    """Sets a function's parameters and networks. A subclass implements ``params``."""

    networks = SecurityTask.base_fields["networks"]
    on_failure = deepcopy(SecurityTask.base_fields["on_failure"])

    def __init__(self, data: QueryDict | None, chain: Chain, index: int) -> None:
        super().__init__(data, chain, index)
        self.heading, params, match = f"Change the {self.subject}", self.nf["params"], self.draft["match"]
        # A function that has its chain to itself is limited by the chain's match.
        is_alone = len(self.draft["nfs"]) == 1 and match.keys() <= {"networks"} and not params.get("networks")
        self._scope: Any = match if is_alone else params
        self.initial["networks"] = current = self._scope.get("networks") or []
        offered = (
            network_prefixes(self.classifier)
            if is_alone
            else match.get("networks") or network_prefixes(self.classifier)
        )
        choose(self.fields["networks"], {name: name for name in sorted({*offered, *current})})
        if match and not is_alone:
            self.fields["networks"].help_text = f"Select none for all the traffic of the chain {chain}."
        self._point = attachment_of(self.classifier)
        self.initial["on_failure"] = self._point.on_failure
        self.fields["on_failure"].help_text = "For all chains of this gateway."

    def params(self) -> dict[str, Any]:
        """Return the parameters in the form. An empty one is removed."""
        raise NotImplementedError

    def edits(self) -> list[Edit]:
        """Return the edits."""
        _update(self.nf["params"], self.params())
        _update(self._scope, {"networks": self.cleaned_data["networks"]})
        edits = [self.chain_edit()]
        if (on_failure := self.cleaned_data["on_failure"]) != self._point.on_failure:
            values = {"device": self.classifier.name, "on_failure": on_failure}
            edits.append(Edit("chains.attachment_points", self._point.pk, values))
        return edits

    def show_problem(self, problem: Problem) -> None:
        """Show the problem of a parameter at its field."""
        if (name := problem.field.rpartition(".")[2]) in self.fields:
            self.show_error(name, problem.message)
        else:
            super().show_problem(problem)


def _update(target: Any, values: dict[str, Any]) -> None:
    for name, value in values.items():
        if value:
            target[name] = value
        elif target.get(name):
            del target[name]


class ChangeFilterForm(ChangeTask):
    """Changes a URL filter."""

    steps = (Step("Websites", ["lists", "blocked", "allowed", "allows_public_suffixes"]), _WHERE)

    lists = ChoicesField((), label="Block lists", help_text=LISTS_HELP)
    blocked = lines_field(label="Blocked websites", help_text="One per line.")
    allowed = lines_field(
        label="Exceptions",
        help_text="One per line. “example.com in staff” holds for one network, and “* in staff” exempts it.",
    )
    allows_public_suffixes = BlockWebsitesForm.base_fields["allows_public_suffixes"]

    def __init__(self, data: QueryDict | None, chain: Chain, index: int) -> None:
        super().__init__(data, chain, index)
        self._offered, params = OfferedLists(), self.nf["params"]
        choose(self.fields["lists"], self._offered.choices)
        self.initial.update({name: params.get(name) for name in ("lists", "allows_public_suffixes")})
        self.initial.update({name: "\n".join(params.get(name) or ()) for name in ("blocked", "allowed")})

    def params(self) -> dict[str, Any]:
        """Return the websites."""
        given = self.cleaned_data
        lines = {
            name: [line.strip() for line in given[name].splitlines() if line.strip()]
            for name in ("blocked", "allowed")
        }
        try:
            named = {each.network for each in allowed_of(lines)} - {""}
        except InvalidInputError as error:
            raise InvalidInputError("allowed", error.limit) from error
        for network in sorted(named.difference(network_prefixes(self.classifier))):
            self.warnings.append(
                f"{self.classifier} has no network {network}, so its exceptions have no effect."
            )
        was_empty = not (self.nf["params"].get("blocked") or self.nf["params"].get("lists"))
        resumed = {"blocks_quic": True} if was_empty and (lines["blocked"] or given["lists"]) else {}
        return {
            **lines,
            "lists": given["lists"],
            "allows_public_suffixes": given["allows_public_suffixes"],
            **resumed,
        }

    def edits(self) -> list[Edit]:
        """Also add the lists that are new."""
        return [*self._offered.edits(self.cleaned_data["lists"]), *super().edits()]


class ChangeIpsForm(ChangeTask):
    """Changes Suricata's rule sets and what it drops."""

    steps = (Step("Signatures", ["rule_sets", "drop_severity"]), _WHERE)

    rule_sets = ChoicesField((), help_text="Add others under Chains, Rule sets.")
    drop_severity = forms.ChoiceField(label="Drop")

    def __init__(self, data: QueryDict | None, chain: Chain, index: int) -> None:
        super().__init__(data, chain, index)
        params = self.nf["params"]
        choose(
            self.fields["rule_sets"],
            {name: name for name in RuleSet.objects.order_by("name").values_list("name", flat=True)},
        )
        choose(
            self.fields["drop_severity"],
            {"none": "Only what a rule itself drops", **IntrusionPreventionForm.SEVERITIES},
        )
        default = shipped_manifests()[IPS].checked({})["drop_severity"]
        self.initial.update(
            {
                "rule_sets": params.get("rule_sets"),
                "drop_severity": params.get("drop_severity", default),
            }
        )

    def params(self) -> dict[str, Any]:
        """Return the signatures."""
        params = self.nf["params"]
        if not (self.cleaned_data["rule_sets"] or params.get("rules") or params.get("rule_files")):
            raise InvalidInputError("rule_sets", "Select a rule set, or turn intrusion prevention off.")
        return {name: self.cleaned_data[name] for name in ("rule_sets", "drop_severity")}


@role_required(Role.ADMIN)
def function_task(request: HttpRequest, name: str, nf: str, *, turns_off: bool) -> HttpResponse:
    """Show the task for one NF of a chain."""
    chain = get_object_or_404(chains_with_state(), name=name, managed=None)
    for index, each in enumerate(definition_of(chain)["nfs"]):
        if each["name"] == nf and each["type"] in GUIDED:
            form = (
                TurnOffForm
                if turns_off
                else ChangeFilterForm
                if each["type"] == URL_FILTER
                else ChangeIpsForm
            )
            return change_page(request, partial(form, chain=chain, index=index))
    raise Http404("This chain has no such web filter or IPS.")

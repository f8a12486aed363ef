"""The chains of a site's Security tab, in the order in which traffic passes them, and what each network passes."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final
from urllib.parse import urlencode

from django.http import HttpRequest
from django.template.defaultfilters import pluralize
from django.urls import reverse

from apps.chains.coverage import coverage_of
from apps.chains.engine.analysis.overlap import Rule
from apps.chains.engine.analysis.stack import Stack
from apps.chains.formats.definition import NfJson
from apps.chains.formats.websites import URL_FILTER, blocked_of
from apps.chains.mapping import definition_of, definition_shown
from apps.chains.models import Chain
from apps.chains.selectors import deployment_shown, with_deployment
from apps.chains.selectors.devices import devices_with_role
from apps.chains.selectors.protection import protection_of
from apps.chains.selectors.readiness import chains_for, last_failure, missing_preparation
from apps.chains.selectors.rule_sets import empty_rule_sets
from apps.chains.selectors.stacking import live_rules
from apps.chains.selectors.verdicts import Verdict, chain_verdicts, status_cell
from apps.chains.services.deployment_requests import (
    are_devices_connected,
    chains_with_state,
    deployment_state,
)
from apps.chains.services.insertion import own_chains_at, rule_at
from apps.chains.services.unblocking import filters_at
from apps.chains.specs import CLASSIFIER_ROLE, attachment_of
from apps.chains.views.function_tasks import GUIDED
from apps.chains.views.security_tasks import GATEWAY_ROLE
from nfvportal.plugins import Cell, SitePanel
from nfvportal.portal.accounts.access import Role, has_role
from nfvportal.portal.inventory.held import held_devices
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.inventory.site_networks import network_prefixes
from nfvportal.portal.lists.selectors import empty_lists

NAMES_SHOWN: Final = 3
COLUMNS: Final = ("Chain", "State", "Applies to", "Functions")
NETWORK_COLUMNS: Final = ("Network", "All traffic passes", "Some traffic passes", "Skips")
NETWORK_NOTE: Final = "The functions that are live for connections from each network, with their chains."
NOTE: Final = (
    "A packet from the LAN passes each chain that matches it, in this order, and then meets the rules below. "
    "A packet from outside meets the rules first."
)


def chains_panel(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield the chains, with the guided tasks where the site has a gateway, and then what each network passes."""
    classifiers = list(
        devices_with_role(CLASSIFIER_ROLE).filter(site=site).select_related("attachment_point")
    )
    skipped = [name for each in classifiers for name in coverage_of(attachment_of(each)).skipped]
    yield SitePanel(
        "Service chains",
        COLUMNS,
        [row for each in classifiers for row in _rows(each)],
        "No chain filters or inspects this site's traffic.",
        note=NOTE,
        warning=f"These networks skip the chains: {', '.join(skipped)}." if skipped else "",
        actions=list(_actions(request, site, classifiers)),
    )
    if rows := [row for each in classifiers for row in _network_rows(each)]:
        held = ", ".join(each.name for each in held_devices(each.pk for each in classifiers))
        warning = (
            held and f"Until the agent of {held} is updated, a packet passes only one of the site's chains."
        )
        yield SitePanel("Protection by network", NETWORK_COLUMNS, rows, note=NETWORK_NOTE, warning=warning)


def _network_rows(classifier: Device) -> Iterator[list[Cell]]:
    for each in protection_of(classifier):
        if not each.is_inspected:
            yield [Cell(each.network), Cell("not inspected", state="degraded"), Cell(""), Cell("")]
        else:
            functions = (" → ".join(each.always) or "nothing", ", ".join(each.partly), ", ".join(each.never))
            caveat = (
                each.dns_obstacle
                and f"DNS to the gateway is not inspected: {each.dns_obstacle} could change or drop it."
            )
            yield [Cell(each.network, detail=caveat), *map(Cell, functions)]


def _actions(request: HttpRequest, site: Site, classifiers: Sequence[Device]) -> Iterator[Cell]:
    gateway = site.devices.filter(roles__contains=[GATEWAY_ROLE], standby_for=None).first()
    if gateway and has_role(request.user, Role.ADMIN):
        query = urlencode({"site": site.name})
        yield Cell("Block websites", f"{reverse('chain-block-websites')}?{query}")
        if filters_at(classifiers):
            yield Cell("Unblock websites", f"{reverse('chain-unblock-websites')}?{query}")
        yield Cell("Turn on intrusion prevention", f"{reverse('chain-intrusion-prevention')}?{query}")
        yield from _function_actions(classifiers)
        if not classifiers:
            yield Cell(
                "New chain", f"{reverse('chain-classifier-add')}?{urlencode({'gateway': gateway.name})}"
            )
    if classifiers and has_role(request.user, Role.OPERATOR):
        yield Cell("New chain", f"{reverse('chain-new')}?{urlencode({'attachment': classifiers[0].name})}")


def _function_actions(classifiers: Sequence[Device]) -> Iterator[Cell]:
    chains = (chain for each in classifiers for chain in own_chains_at(each))
    guided = [
        (chain.name, nf) for chain in chains for nf in definition_shown(chain)["nfs"] if nf["type"] in GUIDED
    ]
    counts = Counter(nf["type"] for _, nf in guided)
    for chain, nf in guided:
        title = GUIDED[nf["type"]] if counts[nf["type"]] == 1 else f"{nf['name']} of {chain}"
        yield Cell(f"Change {title}", reverse("chain-function-change", args=[chain, nf["name"]]))
        yield Cell(f"Turn off {title}", reverse("chain-function-off", args=[chain, nf["name"]]))


def _rows(classifier: Device) -> Iterator[list[Cell]]:
    prefixes = network_prefixes(classifier)
    chains = list(
        with_deployment(chains_with_state()).filter(chains_for(classifier)).select_related("managed")
    )
    live = live_rules([classifier]).get(classifier, {})
    stack = Stack(live.values())
    places = {rule.chain: place for place, rule in enumerate(stack.rules)}
    rows = zip(chains, chain_verdicts(chains), strict=True)
    for chain, status in sorted(rows, key=lambda each: (places.get(each[0].name, len(places)), each[0].name)):
        skipping = ", ".join(one.chain for one in stack.skipping(live[chain])) if chain in live else ""
        nfs = definition_shown(chain)["nfs"]
        yield [
            Cell(chain.title or chain.name, reverse("chain", args=[chain.name])),
            _state(chain, status),
            Cell(
                _match_text(rule_at(chain, prefixes)), detail=skipping and f"except the traffic of {skipping}"
            ),
            Cell(" → ".join(nf["name"] for nf in nfs), detail=" ".join(filter(None, map(_summary, nfs)))),
        ]


def _state(chain: Chain, status: Verdict) -> Cell:
    live = deployment_shown(chain)
    earlier = f" Version {live.plan.chain_version} is live." if live and live.is_active else ""
    if chain.requested and not chain.is_current:
        definition = definition_of(chain)
        cause = (
            missing_preparation(definition)
            if are_devices_connected(chain)
            else "Its devices are not connected."
        )
        if cause:
            return Cell("waiting", state="degraded", detail=f"{cause}{earlier}")
        return Cell("applying", state="idle")
    if not chain.is_current and (error := last_failure(chain)):
        return Cell("failed", state="down", detail=f"{error.rstrip('.')}.{earlier}")
    if deployment_state(chain) is False:
        return Cell("not applied", state="idle")
    if not chain.is_current:
        return Cell("changes not applied", state="degraded", detail=earlier.strip())
    if cause := _missing_entries(definition_shown(chain)["nfs"]):
        return Cell("waiting", state="degraded", detail=f"{cause} The rest is live.")
    return status_cell(status)


def _missing_entries(nfs: Sequence[NfJson]) -> str:
    if empty := empty_rule_sets(nf["params"] for nf in nfs):
        return f"The rule set {empty[0]} has no rules yet."
    empty = empty_lists(
        {name for nf in nfs if nf["type"] == URL_FILTER for name in nf["params"].get("lists") or ()}
    )
    return f"The list {empty[0]} has no entries yet." if empty else ""


def _match_text(rule: Rule) -> str:
    match = rule.match
    text = ", ".join(match.get("networks", ())) or match.get("src") or "All networks"
    if "dst" in match:
        text += f" to {match['dst']}"
    if "proto" in match:
        ports = ",".join(map(str, match.get("dst_port", ())))
        text += f", {match['proto']}:{ports}" if ports else f", {match['proto']}"
    return text


def _summary(nf: NfJson) -> str:
    """Return what the functions of the guided tasks are set to."""
    params = nf["params"]
    scope = f" for {_some(params, 'networks')}" if params.get("networks") else ""
    if nf["type"] == URL_FILTER and (params.get("blocked") or params.get("lists")):
        typed = {"blocked": list(blocked_of(params).entries)}
        lists = params.get("lists") and f"the list{pluralize(params['lists'])} {_some(params, 'lists')}"
        blocked = ", and ".join(filter(None, (lists, _some(typed, "blocked"))))
        return f"Blocks {blocked}{scope}." + (
            f" Allows {_some(params, 'allowed')}." if params.get("allowed") else ""
        )
    if nf["type"] == "suricata_ips" and params.get("rule_sets"):
        return f"Inspects with the rule set {_some(params, 'rule_sets')}{scope}."
    return ""


def _some(params: Mapping[str, Any], name: str) -> str:
    items = params[name]
    more = f" and {len(items) - NAMES_SHOWN:,} more" if len(items) > NAMES_SHOWN else ""
    return ", ".join(map(str, items[:NAMES_SHOWN])) + more

"""Which server can run which NF type, and the parameter schemas of types that are installed on servers."""

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from apps.chains.engine.appliances import IMPLEMENTATIONS
from apps.chains.engine.chain import Chain
from apps.chains.engine.nfs.registry import MAKERS
from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.formats.definition import settings_check
from apps.chains.formats.named_params import firewall_check, groups_in
from apps.chains.formats.websites import URL_FILTER
from apps.chains.models import Appliance, NfType, RuleSet
from apps.chains.rule_specs import has_rule_parameters
from apps.chains.specs import SERVER_ROLE
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.lists.groups import groups_required
from nfvportal.portal.lists.models import Kind
from nfvportal.portal.lists.selectors import lists_check

# What a server is assumed to run until it has reported its types.
_ASSUMED = [
    {"name": name, "kind": "built-in", "source": "", "error": "", "declaration": ""}
    for name in sorted({*MAKERS, "nftables", "ngrep"})
]


def installed_types(types: Iterable[NfType] | None = None) -> list[dict[str, Any]]:
    """Return each server with its types; those with an ``error`` cannot run there. Two queries."""
    rows = NfType.objects.all() if types is None else types
    profiles = {row.implementation: row.declared.get("profile") for row in rows}
    servers = Device.objects.filter(roles__contains=[SERVER_ROLE]).order_by("name")
    return [
        {
            "id": pk,
            "name": name,
            "is_reported": reported is not None,
            "types": [_shown(row, profiles, running or {}) for row in reported or _ASSUMED],
        }
        for pk, name, reported, running in servers.values_list(
            "pk", "name", "chain_report__types", "chain_report__nfs"
        )
    ]


def _shown(
    row: Mapping[str, str], profiles: Mapping[str, object], running: Mapping[str, Any]
) -> dict[str, Any]:
    shown: dict[str, Any] = {name: row[name] for name in ("name", "kind", "source", "error")}
    shown["running"] = [
        {"instance": instance, "source": nf["source"]}
        for instance, nf in sorted(running.items())
        if nf["type"] == row["name"] and nf["source"]
    ]
    shown["confinement"] = row.get("confinement") or "unconfined"
    planned = profiles.get(row["name"])
    if row["declaration"] and planned and json.loads(row["declaration"])["profile"] != planned:
        shown["error"] = (
            "its action profile differs from the catalogue's; install the same version on all servers"
        )
    return shown


def servers_lacking() -> dict[str, frozenset[str]]:
    """Return, per type that runs, the servers on which it cannot. Three queries at most."""
    types = list(NfType.objects.exclude(implementation=""))
    usable = {
        server["name"]: {row["name"] for row in server["types"] if not row["error"]}
        for server in installed_types(types)
    }
    lacking = {row.slug: {name for name in usable if row.implementation not in usable[name]} for row in types}
    if appliances := [row.slug for row in types if row.implementation in IMPLEMENTATIONS]:
        cabled = set(Appliance.objects.values_list("nf_type", "device__name"))
        for slug in appliances:
            lacking[slug] |= {name for name in usable if (slug, name) not in cabled}
    return {slug: frozenset(names) for slug, names in lacking.items()}


def with_excluded_servers(chain: Chain, lacking: Mapping[str, frozenset[str]]) -> Chain:
    """Return a chain whose NFs avoid the servers that lack their types."""
    nfs = (
        replace(nf, excluded_servers=nf.excluded_servers | lacking.get(nf.type, frozenset()))
        for nf in chain.nfs
    )
    return replace(chain, nfs=tuple(nfs))


def params_check(field: str, implementation: str, params: Mapping[str, Any]) -> None:
    """Do what ``settings_check`` does, also for a type that only servers have installed."""
    is_reported = implementation and implementation not in shipped_types()
    row = NfType.objects.filter(implementation=implementation).first() if is_reported else None
    settings_check(field, implementation, params, row.declared.get("parameters") if row else None)
    if references := groups_in(implementation, params):
        firewall_check(params, groups_required(f"{field}.params.rules", references, takes_names=False))
    if implementation == URL_FILTER:
        lists_check(f"{field}.params.lists", params.get("lists") or (), Kind.NAMES)
    if params.get("rule_sets") or params.get("signature_actions"):
        _rules_check(field, implementation, params)


def _rules_check(field: str, implementation: str, params: Mapping[str, Any]) -> None:
    if not any(map(has_rule_parameters, NfType.objects.filter(implementation=implementation))):
        return
    known = list(RuleSet.objects.values_list("name", flat=True))
    for name in set(params.get("rule_sets", ())).difference(known):
        limit = f"there is no rule set {name}; add it under Chains, Rule sets. Known: {', '.join(known) or 'none'}"
        raise InvalidInputError(f"{field}.params.rule_sets", limit)
    for sid in params.get("signature_actions", ()):
        if not re.fullmatch(r"[1-9][0-9]{0,9}", sid):
            raise InvalidInputError(f"{field}.params.signature_actions.{sid}", f"{sid} is not a signature ID")

"""Adds the versions of rule sets, and the overrides of signatures, to the parameters in a server's spec."""

from collections.abc import Mapping
from functools import cached_property
from typing import Any

from apps.chains.models import Chain, NfType, RuleSet, SignatureOverride


def has_rule_parameters(nf_type: NfType) -> bool:
    """Whether a type takes rule sets and overrides: Suricata, or a manifest that extends it."""
    return "signature_actions" in (nf_type.declared.get("parameters") or {}).get("properties", ())


class RuleParameters:
    """Reads each table at most once."""

    def of(self, chain: Chain, implementation: str, params: Mapping[str, Any]) -> dict[str, Any]:
        """Return an NF's parameters as its server gets them, without the rule sets that have no rules yet."""
        if implementation not in self._implementations:
            return dict(params)
        actions = dict(params.get("signature_actions", {}))
        for scope in ("*", chain.definition.get("copy_of"), chain.name):
            actions |= {str(one.sid): one.action for one in self._overrides if one.chain == scope}
        references = [each for name in params.get("rule_sets", ()) if (each := self._reference(name, chain))]
        added = {"signature_actions": actions, "rule_sets": references}
        return {**params, **{name: value for name, value in added.items() if value or name in params}}

    def _reference(self, name: str, chain: Chain) -> str:
        current, candidate, chains = self._versions.get(name, (None, None, []))
        version = candidate if candidate and chain.pk in chains else current
        return f"{name}@{version}" if version else ""

    @cached_property
    def _implementations(self) -> set[str]:
        rows = NfType.objects.filter(declaration__contains='"signature_actions"')
        return {row.implementation for row in rows if has_rule_parameters(row)}

    @cached_property
    def _overrides(self) -> list[SignatureOverride]:
        return list(SignatureOverride.objects.all())

    @cached_property
    def _versions(self) -> dict[str, tuple[str | None, str | None, list[int]]]:
        rows = RuleSet.objects.values_list("name", "current__sha256", "candidate__sha256", "candidate_chains")
        return {name: (current, candidate, chains) for name, current, candidate, chains in rows}

"""Finds the websites that the URL filters at some attachment points block, and plans how to let some pass."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from copy import deepcopy
from typing import Any

from apps.chains.engine.analysis.overlap import Rule
from apps.chains.formats.websites import URL_FILTER, Allowed, blocked_of
from apps.chains.mapping import definition_of, definition_shown
from apps.chains.services.insertion import own_chains_at, require_live, rule_at
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.name_lists import TYPED, Names, blocked_by
from nfvportal.portal.config.section import Edit
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.site_networks import network_prefixes
from nfvportal.portal.lists.selectors import StoredNames


def filters_at(classifiers: Iterable[Device]) -> list[dict[str, Any]]:
    """Return the parameters of their URL filters that block something."""
    nfs = (
        nf for each in classifiers for chain in own_chains_at(each) for nf in definition_shown(chain)["nfs"]
    )
    return [nf["params"] for nf in nfs if nf["type"] == URL_FILTER and _blocks_any(nf["params"])]


def blocked_names(classifiers: Iterable[Device]) -> list[str]:
    """Return the typed entries of all their URL filters, sorted."""
    return sorted({name for params in filters_at(classifiers) for name in blocked_of(params).entries})


class Unblocking:
    """Removes typed entries. What a list or a domain above it would still block gets an exception.

    Args:
        networks: where the names shall pass; empty for everywhere.

    Attributes:
        notices: what the user should know before confirming.
    """

    def __init__(self, names: Collection[str], networks: Sequence[str]) -> None:
        self._names, self._networks = sorted(names), networks
        self.notices: list[str] = []

    def edits(self, classifiers: Iterable[Device]) -> Iterator[Edit]:
        """Yield the edits. A filter stays, because its chain may have no other function.

        Raises:
            InvalidInputError: no filter applies, or a chain has changes that are not live.
        """
        drafts = {}
        for classifier in classifiers:
            prefixes = network_prefixes(classifier)
            wanted = Rule(
                "", {"networks": self._networks} if self._networks else {}, 0, 0, site_networks=prefixes
            )
            for chain in own_chains_at(classifier):
                if rule_at(chain, prefixes).meets(wanted):
                    drafts[chain] = deepcopy(definition_of(chain)["nfs"])
        filters = [nf["params"] for nfs in drafts.values() for nf in nfs if nf["type"] == URL_FILTER]
        if not (filters := list(filter(_blocks_any, filters))):
            raise InvalidInputError("", "No website is blocked there.")
        found = {name for params in filters for name in self._unblock(params)}
        for name in (name for name in self._names if name not in found):
            self.notices.append(
                f"No entry blocks {name} itself. The exception applies if it leads to a blocked name."
            )
            for params in filters:
                self._add_exception(params, name)
        for chain, nfs in drafts.items():
            if nfs != definition_of(chain)["nfs"]:
                require_live(chain)
                yield Edit("chains.chains", chain.pk, {"nfs": nfs, "deployed": True})

    def _unblock(self, params: dict[str, Any]) -> set[str]:
        """Change a filter; return the names that it has blocked."""
        found = set() if self._networks else blocked_of(params).entries.keys() & self._names
        if found:
            params["blocked"] = [kept for line in params["blocked"] for kept in _without(line, found)]
        lists: dict[str, Names] = {TYPED: dict.fromkeys(blocked_of(params).entries, True)}
        lists |= {name: StoredNames(name) for name in params.get("lists", ())}
        for name in (name for name in self._names if "/" not in name and blocked_by(name, lists)):
            self._add_exception(params, name)
            found.add(name)
        if not _blocks_any(params) and params.get("blocks_quic"):
            params["blocks_quic"] = False
        return found

    def _add_exception(self, params: dict[str, Any], name: str) -> None:
        if "/" in name:
            raise InvalidInputError(
                "", f"{name} is a path. It can only be unblocked as it was blocked, for all networks."
            )
        added = [str(Allowed(name, network)) for network in self._networks or [""]]
        params["allowed"] = list(dict.fromkeys([*params.get("allowed", ()), *added]))


def _blocks_any(params: dict[str, Any]) -> bool:
    return bool(params.get("blocked") or params.get("lists"))


def _without(line: str, names: Collection[str]) -> list[str]:
    """A line that has none of the names stays as it was typed."""
    entries = blocked_of({"blocked": [line]}).entries
    return [line] if entries.keys().isdisjoint(names) else [each for each in entries if each not in names]

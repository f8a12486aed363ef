"""Finds the websites that the URL filters at some attachment points block, and plans their removal."""

from collections.abc import Collection, Iterable, Iterator
from copy import deepcopy

from apps.chains.mapping import definition_of, definition_shown
from apps.chains.models import Chain
from apps.chains.services.insertion import chains_at, require_live
from nfvportal.portal.config.section import Edit
from nfvportal.portal.inventory.models import Device


def blocked_names(classifiers: Iterable[Device]) -> list[str]:
    """Return the entries of all their URL filters, sorted."""
    nfs = (nf for chain in _own_chains(classifiers) for nf in definition_shown(chain)["nfs"])
    return sorted(
        {name for nf in nfs if nf["type"] == "url_filter" for name in nf["params"].get("blocked", ())}
    )


def unblocking_edits(classifiers: Iterable[Device], names: Collection[str]) -> Iterator[Edit]:
    """Yield the edits that remove entries. A filter stays, because its chain may have no other function.

    Raises:
        InvalidInputError: a chain has changes that are not live.
    """
    for chain in _own_chains(classifiers):
        before = definition_of(chain)["nfs"]
        nfs = deepcopy(before)
        for params in (
            nf["params"] for nf in nfs if nf["type"] == "url_filter" and nf["params"].get("blocked")
        ):
            params["blocked"] = [name for name in params["blocked"] if name not in names]
            if not params["blocked"] and params.get("blocks_quic"):
                params["blocks_quic"] = False
        if nfs != before:
            require_live(chain)
            yield Edit("chains.chains", chain.pk, {"nfs": nfs, "deployed": True})


def _own_chains(classifiers: Iterable[Device]) -> Iterator[Chain]:
    return (chain for each in classifiers for chain in chains_at(each) if not hasattr(chain, "managed"))

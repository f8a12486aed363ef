"""The queries and actions of ``declarations/managed.py``."""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Any, Final

from apps.chains.engine.plane.return_path import WORD_OF
from apps.chains.formats.definition import Definition, definition_parse, device_name, slug, type_slug
from apps.chains.mapping import engine_chain
from apps.chains.selectors.attachments import classifiers_between
from apps.chains.selectors.status import chain_statuses
from apps.chains.services.analysis import types_of
from apps.chains.services.chains import definition_completed
from apps.chains.services.deployment_requests import functions_check
from apps.chains.services.managed import managed_ensure, managed_release
from apps.chains.services.places import Place
from nfvportal.common.checks import number_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.sealing import without_secrets
from nfvportal.portal.interfaces.contract import ActionResult, Caller
from nfvportal.portal.inventory.models import Site

# For a chain that skips the site's chain: above the default of 0, but an operator can still outrank it.
PRIORITY: Final = 50


def places(
    caller: Caller,
    *,
    source_site: str,
    destination_site: str,
    reserved_cores: Mapping[str, Any],
    skips_site_chain: bool,
    **demand: Any,
) -> dict[str, Any]:
    """The query ``chains.places``."""
    definition = _definition(**demand)
    for field, name in (("source_site", source_site), ("destination_site", destination_site)):
        if not Site.objects.filter(name=name).exists():
            raise InvalidInputError(field, f"there is no site {name!r}")
    reserved = {
        name: number_of(f"reserved_cores.{name}", cores, 0, 1e6) for name, cores in reserved_cores.items()
    }
    rows = [
        Place(
            definition, classifier, reserved.get(classifier.name, 0.0), skips_site_chain=skips_site_chain
        ).report()
        for classifier in classifiers_between(source_site, destination_site, definition["match"].get("dst"))
    ]
    nfs = engine_chain(definition, types_of(definition)).nfs
    return {
        "places": sorted(
            rows, key=lambda row: (not row["fits"], row["latency_p99_ms"] or -row["max_rate_bps"])
        ),
        "rewrites": [
            name for field, name in WORD_OF.items() if any(field in nf.profile.writes for nf in nfs)
        ],
    }


def status(caller: Caller, *, chains: list[str] | None, owner: str | None, window_s: int) -> dict[str, Any]:
    """The query ``chains.status``."""
    return {"chains": chain_statuses(chains, owner, timedelta(seconds=window_s))}


def ensure(
    caller: Caller, *, owner: str, attachment: str, skips_site_chain: bool, **demand: Any
) -> ActionResult:
    """The action ``chains.ensure``."""
    definition = _definition(**demand, attachment=device_name("attachment", attachment))
    managed_ensure(
        definition=definition,
        owner=type_slug("owner", owner),
        actor=caller.user,
        skips_site_chain=skips_site_chain,
    )
    return _result(definition["name"], owner)


def release(caller: Caller, *, chain: str, owner: str) -> ActionResult:
    """The action ``chains.release``."""
    managed_release(name=chain, owner=type_slug("owner", owner))
    return _result(chain, owner)


def _result(chain: str, owner: str) -> ActionResult:
    return ActionResult(chain, {"state": chain_statuses([chain], owner, timedelta())[0]["state"]})


def _definition(
    *, chain: str, functions: Sequence[Mapping[str, Any]], rate_bps: float, packet_bytes: float, **fields: Any
) -> Definition:
    """Return a demand as a chain that can run. Errors name the fields of the demand."""
    nfs, counts = [], Counter[str]()
    for index, function in enumerate(functions):
        if without_secrets(function["params"]) != function["params"]:
            limit = "must not contain secrets, because the action log is not encrypted"
            raise InvalidInputError(f"functions[{index}].params", limit)
        name = type_slug(f"functions[{index}].type", function["type"]).replace("_", "-")
        counts[name] += 1
        numbered = name if counts[name] == 1 else f"{name}-{counts[name]}"
        given = {field: value for field, value in function.items() if value is not None}
        nfs.append({**given, "name": function["name"] or numbered})
    settings = {"priority": PRIORITY, "replan": "off"}
    body = {"name": slug("chain", chain), "nfs": nfs, **settings, **fields}
    try:
        definition = definition_parse(
            {**body, "rate_pps": rate_bps / 8 / packet_bytes, "packet_bytes": packet_bytes}
        )
        definition = definition_completed(definition)
        engine_chain(definition, types_of(definition))
        functions_check(definition)
    except InvalidInputError as error:
        field = "chain" if error.field == "name" else re.sub("^nfs", "functions", error.field)
        raise InvalidInputError(field, error.limit) from error
    return definition

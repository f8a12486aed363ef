"""Choices and checks for the forms of NFs. Nothing is stored."""

from typing import Any, Final

from apps.chains.formats.definition import Definition, definition_parse
from apps.chains.models import RuleSet
from apps.chains.selectors.attachments import classifier_for
from apps.chains.services.chains import definition_check
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.sealing import hidden_fields
from nfvportal.portal.inventory.site_networks import network_prefixes
from nfvportal.portal.lists.models import Kind
from nfvportal.portal.lists.selectors import list_names

_UNNAMED: Final = "unnamed"


def form_choices(*, chain: str, attachment: str) -> dict[str, Any]:
    """Return rule sets, lists of names, and the networks of a chain's attachment point: ``None`` without one."""
    try:
        networks = network_prefixes(classifier_for(_chain_of("monitor", {}, chain or _UNNAMED, attachment)))
    except InvalidInputError:
        networks = None
    rule_sets = RuleSet.objects.order_by("name").values_list("name", flat=True)
    return {"networks": networks, "rule_sets": list(rule_sets), "lists": list_names(Kind.NAMES)}


def params_error(*, type: str, params: object) -> InvalidInputError | None:
    """Return why a chain with such an NF could not be saved. The placeholder of a stored secret is no error."""
    try:
        definition_check(_chain_of(type, params))
    except InvalidInputError as error:
        field = error.field.removeprefix("nfs[0].")
        return None if field in hidden_fields("params", params) else InvalidInputError(field, error.limit)
    return None


def _chain_of(type: str, params: object, name: str = _UNNAMED, attachment: str = "") -> Definition:
    nf = {"name": "nf", "type": type, "params": params}
    return definition_parse({"name": name, "rate_pps": 1, "attachment": attachment, "nfs": [nf]})

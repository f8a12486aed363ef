"""The schema of the parameters that a user can give an NF. ``engine/nfs/parameters.py`` explains its keywords."""

import re
from typing import Any, Final

from apps.chains.engine.nfs.parameters import NETWORKS, SCHEMAS
from apps.chains.formats.named_params import SURICATA
from nfvportal.sdk.nf_parameters import Schema

# Manifests cannot have these keywords, because agents of earlier releases would refuse them.
_SURICATA_HINTS: Final[dict[str, dict[str, Any]]] = {
    "signature_actions": {"x-item": "signature action", "x-key": "Signature ID", "x-value": "Action"},
    "rule_files": {"x-advanced": True},
    "drop_rules": {"x-advanced": True},
    "stream_depth_kb": {"x-advanced": True},
}
_SURICATA_FIRST: Final = ("rule_sets", "networks", "rules", "drop_severity", "home_net")
_LINK: Final = re.compile(r"\[([^]]+)\]\([^)]+\)")


def typed_schema(implementation: str, declared: Schema | None) -> Schema | None:
    """Return the schema of an implementation's parameters as a chain stores them; ``None`` if it has none.

    Args:
        declared: by its manifest or package.
    """
    if implementation in SCHEMAS:
        return SCHEMAS[implementation]
    if declared is None or implementation not in SURICATA:
        return declared
    properties = {**declared["properties"], "networks": NETWORKS}
    first = {name: properties[name] for name in _SURICATA_FIRST if name in properties}
    return {**declared, "properties": first | properties}


def form_schema(implementation: str, declared: Schema | None) -> Schema | None:
    """Return ``typed_schema`` for a form: with plain descriptions, and hints for Suricata and its derivatives."""
    schema = typed_schema(implementation, declared)
    if schema is None:
        return None
    if implementation in SCHEMAS:
        return _without_markdown(schema)
    hints = _SURICATA_HINTS if "signature_actions" in schema.get("properties", ()) else {}
    properties = {name: {**one, **hints.get(name, {})} for name, one in schema.get("properties", {}).items()}
    return {**schema, "properties": properties}


def _without_markdown(schema: Schema) -> Schema:
    plain = {name: value for name, value in schema.items() if name != "x-values"}
    if "description" in schema:
        plain["description"] = _LINK.sub(r"\1", schema["description"]).replace("`", "")
    if "items" in schema:
        plain["items"] = _without_markdown(schema["items"])
    if "properties" in schema:
        plain["properties"] = {name: _without_markdown(one) for name, one in schema["properties"].items()}
    return plain

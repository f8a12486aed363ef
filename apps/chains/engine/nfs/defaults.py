"""The defaults that decide what an NF protects. A chain stores them, so that a later release cannot change them.

The values are those of the type's schema. A device gets each of these parameters in its spec.
"""

from collections.abc import Mapping
from typing import Any, Final

from apps.chains.engine.nfs.parameters import SCHEMAS
from apps.chains.engine.profiles import ActionProfile
from apps.chains.engine.programs.library import shipped_manifests

_OF_BUILT_IN: Final = ("blocks_quic", "both_directions", "checks_backends")
_OF_DROPPING_SURICATA: Final = ("applies_to_open_flows", "drop_severity")


def stored_defaults(
    implementation: str, profile: ActionProfile, declared: Mapping[str, Any] | None = None
) -> dict[str, Any]:
    """Return the parameters that a new NF starts with.

    Args:
        declared: the parameter schema of an implementation that does not ship with the product.

    >>> stored_defaults("url_filter", ActionProfile())
    {'blocks_quic': True}
    """
    manifest = shipped_manifests().get(implementation)
    schema = SCHEMAS.get(implementation) or (manifest.nf_type.parameters if manifest else declared) or {}
    properties = schema.get("properties", {})
    names: tuple[str, ...] = ()
    if implementation in SCHEMAS:
        names = _OF_BUILT_IN
    elif profile.drops and "signature_actions" in properties:
        names = _OF_DROPPING_SURICATA
    return {name: properties[name]["default"] for name in names if "default" in properties.get(name, ())}

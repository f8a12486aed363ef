"""All NF types that come with the product: the catalogue, and the shipped program manifests."""

from apps.chains.engine.catalogue import CATALOGUE, NfType
from apps.chains.engine.programs.library import shipped_manifests


def shipped_types() -> dict[str, NfType]:
    """Return the types by slug."""
    return CATALOGUE | {slug: manifest.nf_type for slug, manifest in shipped_manifests().items()}


def shipped_attachment(implementation: str) -> str:
    """Return whether a shipped program is ``passive`` or ``inline``; empty for any other implementation."""
    manifest = shipped_manifests().get(implementation)
    return manifest.nf_type.attachment if manifest else ""

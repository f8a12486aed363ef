"""Reads manifests, including those that ship with the product."""

from collections.abc import Mapping
from functools import cache
from importlib.resources import files
from typing import Any, Final

from apps.chains.engine.programs.manifest import Manifest
from apps.chains.engine.programs.output_checks import check_output
from apps.chains.engine.programs.parsing import manifest_of
from apps.chains.engine.programs.spelling import respelled
from nfvportal.common.checks import choice_of, object_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.documents import Converter, Document, flag_or_text, number_or_text, read_document
from nfvportal.sdk.nf_parameters import RELEASES_FLOWS, declares_release

MANIFEST_BYTES_MAX: Final = 1 << 20
SHIPPED: Final = ("suricata_ids", "suricata_ips", "suricata_inline_ids", "ndpi", "ngrep", "nginx_cache")
# A manifest that extends another adds to these fields, and replaces all others.
_MERGED: Final = ("files", "links", "profile")


def read_manifest(content: bytes | str, source: str) -> Manifest:
    """Return the manifest in a YAML file's content.

    Raises:
        InvalidInputError: names the file, the line, the field and its limit.
    """
    manifest, fault = read_installed_manifest(content, source)
    if fault:
        raise fault
    return manifest


def read_installed_manifest(content: bytes | str, source: str) -> tuple[Manifest, InvalidInputError | None]:
    """Like ``read_manifest``, but return a fault in ``output`` with the manifest, which can run despite it."""
    document = _document(content, source)
    with document.locating_errors():
        manifest = manifest_of(_extended(respelled(document.value)), source)
    try:
        check_output(manifest.output)
        _check_release(manifest, document.value)
    except InvalidInputError as error:
        return manifest, document.error(error.field, error.limit)
    return manifest, None


@cache
def shipped_manifests() -> Mapping[str, Manifest]:
    """Return the shipped manifests by type."""
    return {slug: manifest_of(_shipped(slug), f"{slug}.yaml") for slug in SHIPPED}


def _check_release(manifest: Manifest, own: Mapping[str, Any]) -> None:
    """Raise ``InvalidInputError`` if a manifest's own fields release flows, but no operator could allow that."""
    releases = own.get("release_after_packets") or any("release" in rule for rule in own.get("output", ()))
    if releases and not declares_release(manifest.nf_type.parameters):
        raise InvalidInputError(
            "parameters", f"must have the boolean {RELEASES_FLOWS}, with the default false, to release flows"
        )


def _document(content: bytes | str, source: str) -> Document:
    converters: dict[str, Converter] = {
        "version": str,
        "command": str,
        "then": str,
        "drops": flag_or_text,
        "memory_mb": number_or_text,
        "normalises": flag_or_text,
    }
    return read_document(content, source, max_bytes=MANIFEST_BYTES_MAX, converters=converters)


@cache
def _shipped(slug: str) -> Mapping[str, Any]:
    resource = files("apps.chains.engine.programs") / "shipped" / f"{slug}.yaml"
    return _extended(_document(resource.read_bytes(), resource.name).value)


def _extended(value: object) -> Mapping[str, Any]:
    row = object_of("", value)
    if "extends" not in row:
        return row
    base = _shipped(choice_of("extends", row["extends"], SHIPPED))
    inherited = {key: value for key, value in base.items() if key != "needs"}  # the derived one may need more
    if "parameters" in row and "reload" in base:  # it may be older than some of the base's parameters
        own = object_of(
            "parameters.properties", object_of("parameters", row["parameters"]).get("properties", {})
        )
        live = [name for name in base["reload"].get("parameters", ()) if name in own]
        inherited["reload"] = {**base["reload"], "parameters": live}
    return {
        **inherited,
        **row,
        **{key: {**base.get(key, {}), **object_of(key, row.get(key, {}))} for key in _MERGED},
    }

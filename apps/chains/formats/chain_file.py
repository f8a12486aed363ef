"""Chains in YAML files: read with line and field in every error, written in the order people read. Pure.

The schema is that of REST (``definition``), and at the top level also ``servers`` and ``nf_types``, with which a
file can be planned and verified without a portal. See ``docs/reference/file-formats.md``.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from apps.chains.engine.chain import CostConstants, ServiceTime
from apps.chains.engine.nfs.shipped import shipped_attachment
from apps.chains.formats.definition import (
    CHAIN_DEFAULTS,
    Definition,
    KnownType,
    ServerJson,
    definition_parse,
    servers_parse,
    service_parse,
    type_slug,
)
from apps.chains.formats.plan_json import profile_parse
from nfvportal.common.checks import fields_of, number_of, text_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.documents import (
    Converter,
    Document,
    DocumentError,
    flag_or_text,
    number_or_text,
    plain_value,
    read_document,
    write_document,
)

FILE_MAX_CHARS: Final = 262_144
DEPTH_MAX: Final = 16
TYPES_MAX: Final = 64
SERVICE_DEFAULT: Final = ServiceTime(10.0)
_TEXT_KEYS: Final = (
    "name", "title", "type", "pinned_server", "implementation", "shared_state", "key", "pattern", "pattern_hex",
    "blocked",
)  # fmt: skip
_NUMBER_KEYS: Final = (
    "packet_bytes", "slo_p99_ms", "priority", "instances", "mean_us", "scv", "cores", "instance_cores", "weight",
    "burst_bytes", "flows_max", "dscp", "port", "port_low", "port_high", "spi", "wait_us",
)  # fmt: skip
CONVERTERS: Final[Mapping[str, Converter]] = {
    **dict.fromkeys(_NUMBER_KEYS, plain_value),  # also when quoted
    **dict.fromkeys(_TEXT_KEYS, str),
    **dict.fromkeys(("rate_pps", "rate_bps", "link_bps"), number_or_text),
    **dict.fromkeys(("adds_header", "removes_header", "drops"), flag_or_text),
}
_OPTIONAL_WHEN_EMPTY: Final = ("title", "match", "params", "pinned_server", "nf_types", "constants")


class ChainFileError(InvalidInputError):
    """A file that breaks a limit; ``line`` counts from 1."""

    def __init__(self, line: int, field: str, limit: str) -> None:
        super().__init__(field, limit)
        self.line = line

    def __str__(self) -> str:
        return f"line {self.line}: {super().__str__()}"


@dataclass(frozen=True, slots=True)
class ChainFile:
    """What a file says. ``servers`` is empty and ``constants`` is ``None`` when the file leaves them out."""

    definition: Definition
    servers: tuple[ServerJson, ...]
    types: Mapping[str, KnownType]
    constants: CostConstants | None
    document: Document

    def located(self, error: InvalidInputError) -> ChainFileError:
        """Return an error about the file's chain with the line that it speaks of."""
        return located(self.document, error)


def chain_file_read(text: bytes | str) -> ChainFile:
    """Return the chain that a YAML or JSON file describes.

    Raises:
        ChainFileError: naming line, field and limit.
    """
    document = chain_document(text, FILE_MAX_CHARS)
    try:
        return _file(document)
    except InvalidInputError as error:
        raise located(document, error) from error


def chain_document(text: bytes | str, max_bytes: int) -> Document:
    """Return the document in a file of one or more chains.

    Raises:
        ChainFileError: the file is malformed, too large or too deep, or is not a mapping.
    """
    try:
        document = read_document(text, max_bytes=max_bytes, max_depth=DEPTH_MAX, converters=CONVERTERS)
    except DocumentError as error:
        raise ChainFileError(error.line, error.field, error.limit) from error
    if not isinstance(document.value, dict):
        raise ChainFileError(1, "", "must be a mapping with name, nfs and rate_pps")
    _drop_empty(document.value)
    return document


def _drop_empty(row: dict[str, Any]) -> None:
    """Treat a key without a value, such as ``params:``, as omitted; in the file, its chains and their NFs."""
    for name, value in list(row.items()):
        if value is None and name in _OPTIONAL_WHEN_EMPTY:
            del row[name]
        elif name in ("chains", "nfs") and isinstance(value, list):
            for item in value:
                if isinstance(item, dict):
                    _drop_empty(item)


def located(document: Document, error: InvalidInputError) -> ChainFileError:
    """Return an error about a field with its line."""
    return ChainFileError(document.line(error.field), error.field, error.limit)


def chain_file_write(definition: Definition) -> str:
    """Return a chain as YAML that ``chain_file_read`` takes; what has one default for all types is left out."""
    nfs = [
        {
            name: value
            for name, value in nf.items()
            if name == "is_mptcp_aware" or value not in ("", False, {})
        }
        for nf in definition["nfs"]
    ]
    fields: dict[str, Any] = {"name": definition["name"]}
    for name, value in definition.items():
        if name not in ("name", "nfs") and (name not in CHAIN_DEFAULTS or value != CHAIN_DEFAULTS[name]):
            fields[name] = value
    return write_document({**fields, "nfs": nfs})


def _file(document: Document) -> ChainFile:
    known = tuple(Definition.__annotations__)
    fields = fields_of("", document.value, optional=(*known, "servers", "nf_types", "constants"))
    servers = servers_parse("servers", fields["servers"]) if "servers" in fields else []
    types = types_parse(fields.get("nf_types", {}))
    constants = constants_parse(fields["constants"]) if "constants" in fields else None
    definition = definition_parse({name: value for name, value in fields.items() if name in known})
    return ChainFile(definition, tuple(servers), types, constants, document)


def types_parse(data: object) -> dict[str, KnownType]:
    """Return the types that a file brings along, checked."""
    if not isinstance(data, dict) or len(data) > TYPES_MAX:
        raise InvalidInputError("nf_types", f"must be an object of at most {TYPES_MAX} types")
    types = {}
    for slug, item in data.items():
        field = f"nf_types.{slug}"
        fields = fields_of(field, item, optional=("profile", "title", "service", "implementation"))
        text_of(f"{field}.title", fields.get("title", ""), 100)
        service = SERVICE_DEFAULT
        if "service" in fields:
            service = ServiceTime(**service_parse(f"{field}.service", fields["service"]))
        implementation = fields.get("implementation", "")
        if implementation != "":
            implementation = type_slug(f"{field}.implementation", implementation)
        profile = profile_parse(f"{field}.profile", fields.get("profile", {}))
        types[type_slug(field, slug)] = KnownType(
            profile, service, implementation, shipped_attachment(implementation)
        )
    return types


def constants_parse(data: object) -> CostConstants:
    """Return what plumbing costs, checked; what is left out has its default."""
    names = tuple(CostConstants.__dataclass_fields__)
    fields = fields_of("constants", data, optional=names)
    return CostConstants(
        **{name: number_of(f"constants.{name}", value, 0, 1e7) for name, value in fields.items()}
    )


def file_error(path: Path, error: ChainFileError) -> InvalidInputError:
    """Return an error in a file as ``FILE:LINE: FIELD: LIMIT``."""
    return InvalidInputError(f"{path}:{error.line}: {error.field or 'file'}", error.limit)

"""Files with many chains, read into one placement task; every error names file, line and field. Pure.

A file holds one chain (see ``chain_file``) or a list under ``chains``; a chain may also have a ``weight``. The chains
of several files are placed together. Servers, constants and ``instance_cores`` come from the first file that has them.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from apps.chains.engine.chain import CostConstants, Server
from apps.chains.engine.placement.demand import demand_of
from apps.chains.engine.placement.planner import DEMANDS_MAX
from apps.chains.engine.placement.values import PlacementTask
from apps.chains.formats.chain_file import (
    ChainFileError,
    chain_document,
    constants_parse,
    located,
    types_parse,
)
from apps.chains.formats.definition import Definition, KnownType, chain_of, definition_parse, servers_parse
from apps.chains.formats.plan_json import servers_from_json
from apps.chains.formats.planning import SERVERS_DEFAULT, known_types
from nfvportal.common.checks import fields_of, list_of, number_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.documents import Document

FILE_MAX_CHARS: Final = 4_194_304
_OF_ONE: Final = (*Definition.__annotations__, "weight")
_SHARED: Final = ("servers", "nf_types", "constants", "instance_cores")


class PlacementFileError(Exception):
    """An error in one of several files."""

    def __init__(self, path: Path, error: ChainFileError) -> None:
        super().__init__(f"{path}: {error}")
        self.path = path
        self.error = error


@dataclass(frozen=True, slots=True)
class PlacementFile:
    """The content of one file.

    Args:
        chains: definitions and weights; ``fields``: where each is in the file, e.g. ``chains[2]``.
        servers, constants, instance_cores: ``None`` where the file leaves them out.
    """

    path: Path
    chains: tuple[tuple[Definition, float], ...]
    fields: tuple[str, ...]
    types: Mapping[str, KnownType]
    servers: tuple[Server, ...] | None
    constants: CostConstants | None
    instance_cores: float | None
    document: Document

    def located(self, index: int, error: InvalidInputError) -> ChainFileError:
        """Return an error about a chain of this file with its line."""
        where = f"{self.fields[index]}.{error.field}" if self.fields[index] else error.field
        return ChainFileError(self.document.line(where), where, error.limit)


def placement_file_read(path: Path, text: bytes | str) -> PlacementFile:
    """Return the chains of a YAML or JSON file.

    Raises:
        ChainFileError: naming line, field and limit.
    """
    document = chain_document(text, FILE_MAX_CHARS)
    try:
        return _file(path, document)
    except InvalidInputError as error:
        raise located(document, error) from error


def _file(path: Path, document: Document) -> PlacementFile:
    data = document.value
    is_list = isinstance(data, Mapping) and "chains" in data
    fields = fields_of("", data, optional=(*_SHARED, *(("chains",) if is_list else _OF_ONE)))
    if is_list:
        rows = list_of("chains", fields["chains"], 1, DEMANDS_MAX, "chains")
        places = tuple(f"chains[{index}]" for index in range(len(rows)))
    else:
        rows, places = [{name: value for name, value in fields.items() if name in _OF_ONE}], ("",)
    cores = fields.get("instance_cores")
    return PlacementFile(
        path,
        tuple(_chain(place, row) for place, row in zip(places, rows, strict=True)),
        places,
        types_parse(fields.get("nf_types", {})),
        servers_from_json(servers_parse("servers", fields["servers"])) if "servers" in fields else None,
        constants_parse(fields["constants"]) if "constants" in fields else None,
        None if cores is None else number_of("instance_cores", cores, 0.01, 1.0),
        document,
    )


def _chain(place: str, row: object) -> tuple[Definition, float]:
    fields = fields_of(place, row, optional=_OF_ONE)
    dot = f"{place}." if place else ""
    weight = number_of(f"{dot}weight", fields.pop("weight", 1.0), 0.001, 1e6)
    try:
        return definition_parse(fields), weight
    except InvalidInputError as error:
        raise InvalidInputError(f"{dot}{error.field}", error.limit) from error


def placement_task(files: Sequence[PlacementFile], servers: Sequence[Server] | None = None) -> PlacementTask:
    """Return the task of placing the chains of all files together.

    Args:
        servers: instead of those in the files.

    Raises:
        PlacementFileError: a type is unknown, or a name is used twice.
    """
    at_hand = servers if servers is not None else _first(files, "servers", SERVERS_DEFAULT)
    constants = _first(files, "constants", CostConstants())
    cores = _first(files, "instance_cores", 1.0)
    demands, seen = [], set()
    for file in files:
        types = known_types(file.types)
        for index, (definition, weight) in enumerate(file.chains):
            try:
                if definition["name"] in seen:
                    raise InvalidInputError("name", f"must be unique; {definition['name']} is already used")
                seen.add(definition["name"])
                chain = chain_of(definition, types)
            except InvalidInputError as error:
                raise PlacementFileError(file.path, file.located(index, error)) from error
            demands.append(demand_of(chain, constants, weight=weight, cores=cores, servers=at_hand))
    return PlacementTask(tuple(demands), tuple(at_hand), constants)


def _first(files: Sequence[PlacementFile], name: str, otherwise: Any) -> Any:
    return next((getattr(file, name) for file in files if getattr(file, name) is not None), otherwise)

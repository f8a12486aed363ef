"""``chain place FILE.yml ...``: place the chains of several files together; needs neither portal nor database."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from apps.chains.engine.chain import Server
from apps.chains.engine.placement.answer import Before
from apps.chains.engine.placement.planner import Effort, place
from apps.chains.formats.chain_file import ChainFileError, file_error
from apps.chains.formats.definition import servers_parse
from apps.chains.formats.placement_file import (
    FILE_MAX_CHARS,
    PlacementFile,
    PlacementFileError,
    placement_file_read,
    placement_task,
)
from apps.chains.formats.placement_json import before_parse, placement_to_json
from apps.chains.formats.placement_text import placement_lines
from apps.chains.formats.plan_json import servers_from_json
from nfvportal.common.checks import number_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.documents import DOCUMENT_MAX_BYTES, read_document
from nfvportal.common.inputs.text import read_bytes
from nfvportal.common.inputs.values import parse_number


def place_files(options: Mapping[str, Any]) -> int:
    """Print the placement; return 1 if a chain is rejected, or nothing can be placed. Raises ``InvalidInputError``."""
    files = [_read(path) for path in options["files"]]
    try:
        servers = _servers(options["servers"]) if options["servers"] is not None else None
        before = _previous(options["previous"]) if options["previous"] is not None else None
        exact_s = number_of("--exact-s", options["exact_s"], 0, 3600)
        task = placement_task(files, servers)
        answer = place(task, before=before, effort=Effort(exact_s=exact_s))
    except PlacementFileError as problem:
        raise file_error(problem.path, problem.error) from problem
    content = placement_to_json(answer, task)
    print(json.dumps(content, allow_nan=False) if options["json"] else "\n".join(placement_lines(content)))
    return int(content["kind"] == "infeasible" or bool(content["rejected"]))


def _read(path: Path) -> PlacementFile:
    try:
        return placement_file_read(path, read_bytes(path, FILE_MAX_CHARS))
    except ChainFileError as error:
        raise file_error(path, error) from error


def _servers(text: str) -> tuple[Server, ...]:
    rows = []
    for index, part in enumerate(text.split(",")):
        name, *values = part.strip().split(":")
        if not 1 <= len(values) <= 2:
            raise InvalidInputError(f"--servers[{index}]", "must be NAME:CORES or NAME:CORES:LINK_BPS")
        cores = parse_number(f"--servers[{index}].cores", values[0], decimal_mark=".")
        rows.append({"name": name, "cores": cores, **({"link_bps": values[1]} if len(values) == 2 else {})})
    return servers_from_json(servers_parse("--servers", rows))


def _previous(path: Path) -> Before:
    try:
        data = read_document(read_bytes(path, DOCUMENT_MAX_BYTES), str(path), syntax="json").value
    except InvalidInputError as error:
        raise InvalidInputError("--previous", f"cannot be read as JSON: {error}") from error
    return before_parse("--previous", data)

"""``nfvportal nf new|check|list``: tools for the authors of network functions. They need no portal."""

import json
import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from apps.chains.agent.hosts.packages.probe import run_probe
from apps.chains.agent.hosts.programs.installed import missing_program, read_manifest_file
from apps.chains.agent.hosts.programs.launch import validate
from apps.chains.agent.server.installed_types import TypeScanner, name_error
from apps.chains.engine.packages.loading import package_entry_points
from apps.chains.formats.definition import params_parse
from apps.chains.management.nf_scaffold import write_package
from nfvportal.common.checks import whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.documents import DOCUMENT_MAX_BYTES, read_document
from nfvportal.common.inputs.text import read_bytes
from nfvportal.sdk.nf_parameters import example_params

HELP: Final = "Create, check and list network function types."


def add_arguments(parser: ArgumentParser) -> None:
    """Declare the command's arguments."""
    actions = parser.add_subparsers(dest="action", required=True)
    new = actions.add_parser("new", help="write a Python package with a working NF and its tests")
    new.add_argument("name", metavar="NAME", help="the NF type, such as port_guard")
    new.add_argument("--directory", type=Path, help="where to write it; ./NAME by default")
    check = actions.add_parser(
        "check", help="test an installed NF against its action profile, or validate a program manifest"
    )
    check.add_argument(
        "name", metavar="NAME", help="the type of an installed package, or a manifest's YAML file"
    )
    check.add_argument(
        "--params",
        default="{}",
        help="parameters, as a JSON object or a JSON or YAML file; the schema's examples by default",
    )
    check.add_argument(
        "--views", default="{}", help="the output of each query by its name, in the same forms"
    )
    check.add_argument("--pcap", help="take the packets from this capture instead of generating them")
    check.add_argument("--packets", type=int, default=5000, help="how many packets to use")
    check.add_argument("--seed", type=int, default=1, help="random seed for the packets")
    listing = actions.add_parser("list", help="list the NF types on this machine, and why some cannot run")
    for action in (check, listing):
        action.add_argument("--json", action="store_true", help="print JSON")


def main(arguments: Sequence[str]) -> int:
    """Create, check and list network function types."""
    parser = ArgumentParser("nfvportal nf", description=HELP)
    add_arguments(parser)
    return run(parser.parse_args(arguments))


def run(given: Namespace) -> int:
    """Return the exit code: 1 for a failed check or invalid input."""
    try:
        return {"new": _new, "check": _check, "list": _list}[given.action](given)
    except (InvalidInputError, OSError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 1


def _new(given: Namespace) -> int:
    folder = given.directory or Path(given.name)
    for path in write_package(given.name, folder):
        print(f"wrote {path}")
    print(f"Install it with pip install -e, then run: nfvportal nf check {given.name}")
    return 0


def _list(given: Namespace) -> int:
    types = TypeScanner().scan()
    if given.json:
        print(
            json.dumps(
                [{key: getattr(one, key) for key in ("name", "kind", "source", "error")} for one in types]
            )
        )
        return 0
    rows = [("TYPE", "KIND", "SOURCE", "STATUS")]
    rows += [(one.name, one.kind, one.source or "nfvportal", one.error or "ok") for one in types]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        print("  ".join(map(str.ljust, row, widths)).rstrip())
    return 0


def _check(given: Namespace) -> int:
    params = _object_of("--params", given.params)
    is_manifest = Path(given.name).suffix.lower() in (".yaml", ".yml")
    found = _check_manifest(Path(given.name), params) if is_manifest else _check_package(given, params)
    report = {"totals": {}, "counters": {}, "problems": [], "notes": [], **found}
    if given.json:
        print(json.dumps(report))
    else:
        _print_report(given.name, report)
    return 1 if report["problems"] else 0


def _check_package(given: Namespace, params: Mapping[str, Any]) -> dict[str, Any]:
    if given.name not in (installed := package_entry_points()):
        names = ", ".join(sorted(installed)) or "none"
        raise InvalidInputError(
            "", f"no package in {sys.prefix} provides the NF type {given.name}; packages provide: {names}"
        )
    if error := name_error(given.name):
        return {"problems": [error]}
    request = {
        "name": given.name,
        "params": params,
        "views": _object_of("--views", given.views),
        "pcap": given.pcap,
        "packets": whole_of("--packets", given.packets, 1, 1_000_000),
        "seed": given.seed,
    }
    result = run_probe("apps.chains.management.nf_check", request)
    return {"problems": [result["error"]]} if "error" in result else result


def _check_manifest(path: Path, params: Mapping[str, Any]) -> dict[str, Any]:
    try:
        manifest = read_manifest_file(path)
        values = manifest.checked({**example_params(manifest.nf_type.parameters), **params})
        if missing := missing_program(manifest):
            return {"notes": [f"{missing} is not installed here, so it did not validate its configuration"]}
        validate(manifest, values)
    except InvalidInputError as error:
        return {"problems": [str(error)]}
    return {"notes": ["the manifest is valid; no packets were sent through the program"]}


def _object_of(option: str, text: str) -> dict[str, Any]:
    """Return an option's value, given inline or as a file."""
    if text.lstrip().startswith("{"):
        return params_parse(option, read_document(text, option).value)
    return params_parse(option, read_document(read_bytes(Path(text), DOCUMENT_MAX_BYTES), text).value)


def _print_report(name: str, report: Mapping[str, Any]) -> None:
    for label, counts in (("traffic", report["totals"]), ("counters", report["counters"])):
        if counts:
            print(f"{label:<9}", ", ".join(f"{count} {what}" for what, count in counts.items()))
    for label, lines in (("note", report["notes"]), ("problem", report["problems"])):
        for line in lines:
            print(f"{label:<9}", line)
    print(f"{name}: {'FAILED' if report['problems'] else 'passed'}")

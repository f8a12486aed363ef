"""``nfvportal chain plan|verify|export|place FILE.yml``: chains in files; needs neither portal nor database."""

import io
import json
import sys
from argparse import ArgumentParser
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from apps.chains.engine.hybrid import Plan
from apps.chains.engine.packets.capture_file import read_pcap
from apps.chains.engine.plane.compile import compile_plan
from apps.chains.engine.plane.shim import PATH_MAX
from apps.chains.engine.plane.steering import groups_of
from apps.chains.formats.chain_file import (
    FILE_MAX_CHARS,
    ChainFile,
    ChainFileError,
    chain_file_read,
    file_error,
)
from apps.chains.formats.export import FORMATS, chain_export, openflow_write
from apps.chains.formats.planning import FilePlan, file_plan, plan_lines, random_packets
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.captures import open_capture
from nfvportal.common.inputs.compression import DamagedStreamError
from nfvportal.common.inputs.text import read_bytes

HELP = "Plan, verify, export or place the chains in YAML files. See docs/chains/commands.md."
PACKETS_DEFAULT, PACKETS_MAX = 10_000, 10_000_000
CAPTURE_EXPANDED_MAX_BYTES = 2**30  # verification holds all packets in memory


class OptionError(InvalidInputError):
    """An option of the command breaks a limit, not the file."""


def add_arguments(parser: ArgumentParser) -> None:
    """Declare the command's arguments."""
    actions = parser.add_subparsers(dest="action", required=True)
    plan = actions.add_parser("plan", help="print the hybrid chain and its predicted latency")
    verify = actions.add_parser(
        "verify", help="compare the plan's output and NF state with the sequential chain's"
    )
    for action in (plan, verify):
        action.add_argument("file", type=Path, metavar="FILE.yml", help="chain file")
        action.add_argument("--json", action="store_true", help="print one JSON object")
    verify.add_argument(
        "--packets", type=int, default=None, help=f"random packets ({PACKETS_DEFAULT} by default)"
    )
    verify.add_argument("--seed", type=int, default=1, help="random seed for packets and schedules")
    verify.add_argument(
        "--pcap",
        type=Path,
        default=None,
        help="use this pcap file, which may be compressed, instead of random packets",
    )
    export = actions.add_parser("export", help="print the chain for another orchestrator")
    export.add_argument("file", type=Path, metavar="FILE.yml", help="chain file")
    export.add_argument("--format", choices=(*FORMATS, "openflow"), default="yaml", help="output format")
    export.add_argument("--path", type=int, default=1, help="service path ID for --format openflow")
    _add_place_arguments(
        actions.add_parser("place", help="place many chains on shared servers and instances")
    )


def _add_place_arguments(parser: ArgumentParser) -> None:
    parser.add_argument(
        "files", type=Path, nargs="+", metavar="FILE.yml", help="files with one chain or a list of chains"
    )
    parser.add_argument(
        "--servers",
        default=None,
        metavar="NAME:CORES[:LINK_BPS],...",
        help="use these servers instead of those in the files",
    )
    parser.add_argument(
        "--previous",
        type=Path,
        default=None,
        metavar="FILE.json",
        help="an earlier --json result; as few flow buckets as possible are moved",
    )
    parser.add_argument(
        "--exact-s",
        type=float,
        default=5.0,
        help="time limit of the exact solver, in seconds per term (default 5; 0 disables it)",
    )
    parser.add_argument("--json", action="store_true", help="print one JSON object")


def main(arguments: Sequence[str]) -> int:
    """Run the command with the arguments behind its name."""
    parser = ArgumentParser("nfvportal chain", description=HELP)
    add_arguments(parser)
    return run(vars(parser.parse_args(arguments)))


def run(options: dict[str, Any]) -> int:
    """Return 0 if it is planned, equal or written; 1 for no plan, a difference, or an input that breaks a limit."""
    try:
        if options["action"] == "place":
            from apps.chains.management.place import place_files  # its solver is slow to import

            return place_files(options)
        return _run_on_file(options["file"], options)
    except InvalidInputError as error:
        print(f"error: {error}", file=sys.stderr)
        return 1


def _run_on_file(path: Path, options: dict[str, Any]) -> int:
    try:
        file = chain_file_read(read_bytes(path, FILE_MAX_CHARS))
    except ChainFileError as error:
        raise file_error(path, error) from error
    try:
        return {"plan": _plan, "verify": _verify, "export": _export}[options["action"]](file, options)
    except OptionError:
        raise
    except InvalidInputError as error:
        raise file_error(path, file.located(error)) from error


def _plan(file: ChainFile, options: dict[str, Any]) -> int:
    plan = file_plan(file).as_json()
    print(json.dumps(plan, allow_nan=False) if options["json"] else "\n".join(plan_lines(plan)))
    return int(plan["kind"] == "infeasible")


def _verify(file: ChainFile, options: dict[str, Any]) -> int:
    planned = file_plan(file)
    if not isinstance(planned.answer, Plan):
        raise OptionError("", f"there is no plan to verify: {planned.answer.witness}")
    packets = _packets(planned, options)
    report = planned.verify(packets, options["seed"])
    data = {"chain": planned.chain.name, "seed": options["seed"], **report.as_json()}
    if options["json"]:
        print(json.dumps(data))
    else:
        words = "equal" if report.difference is None else f"DIFFERENT: {report.difference}"
        print(
            f"{planned.chain.name}: {report.packet_count} packets, {report.run_count} runs, seed "
            f"{options['seed']}: outputs and states {words}"
        )
        for name, what, count in report.met:
            print(f"{count:>8} {name}: {what}")
        if report.made_up:
            print(f"simulated from their action profiles: {', '.join(report.made_up)}")
    return int(report.difference is not None)


def _packets(planned: FilePlan, options: dict[str, Any]) -> list[tuple[int, bytes]]:
    if options["pcap"] is None:
        count = PACKETS_DEFAULT if options["packets"] is None else options["packets"]
        if not 1 <= count <= PACKETS_MAX:
            raise OptionError("--packets", f"must be from 1 to {PACKETS_MAX}")
        return random_packets(planned.chain, count, options["seed"])
    if options["packets"] is not None:
        raise OptionError("--packets", "cannot be combined with --pcap")
    try:
        with options["pcap"].open("rb") as capture:
            stream: Any = open_capture(capture, CAPTURE_EXPANDED_MAX_BYTES)
            packets = list(read_pcap(io.BufferedReader(stream)))
        if not packets:
            raise InvalidInputError("", "must contain at least one packet")
        return packets
    except InvalidInputError as error:
        raise OptionError("--pcap", error.limit) from error
    except DamagedStreamError as error:
        raise OptionError("--pcap", str(error)) from error
    except OSError as error:
        raise OptionError("--pcap", f"cannot be read: {error}") from error


def _export(file: ChainFile, options: dict[str, Any]) -> int:
    if options["format"] == "openflow":
        text = _rules(file, options["path"])
    else:
        text = chain_export(file.definition, options["format"])
    print(text, end="")
    return 0


def _rules(file: ChainFile, path: int) -> str:
    """Return the switch rules of the file's plan, for ports that are named after the servers."""
    if not 1 <= path <= PATH_MAX:
        raise OptionError("--path", f"must be from 1 to {PATH_MAX}")
    planned = file_plan(file)
    if not isinstance(planned.answer, Plan):
        raise OptionError("", f"there is no plan to export: {planned.answer.witness}")
    split = planned.answer.split
    roots = split.roots if split else (planned.answer.root,)
    table = compile_plan(planned.chain, *roots)
    ports = {operator.server: operator.server for operator in table.operators}
    return openflow_write(planned.chain.name, groups_of(table, path, 1), ports)

"""``manage.py chain plan|verify|export|place FILE.yml``: chains in files; needs neither portal nor database."""

import io
import json
from pathlib import Path
from typing import Any

from django.core.management.base import BaseCommand, CommandError, CommandParser

from apps.chains.engine.hybrid import Plan
from apps.chains.engine.packets.capture_file import read_pcap
from apps.chains.engine.plane.compile import compile_plan
from apps.chains.engine.plane.shim import PATH_MAX
from apps.chains.engine.plane.steering import groups_of
from apps.chains.formats.chain_file import FILE_MAX_CHARS, ChainFile, ChainFileError, chain_file_read
from apps.chains.formats.export import FORMATS, chain_export, openflow_write
from apps.chains.formats.planning import FilePlan, file_plan, plan_lines, random_packets
from apps.chains.management.place import file_bytes, file_error, place_arguments, place_handle
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.captures import open_capture
from nfvportal.common.inputs.compression import DamagedStreamError

PACKETS_DEFAULT, PACKETS_MAX = 10_000, 10_000_000
CAPTURE_EXPANDED_MAX_BYTES = 2**30  # verification holds all packets in memory


class OptionError(InvalidInputError):
    """An option of the command breaks a limit, not the file."""


class Command(BaseCommand):
    """Exit code 0: planned, equal, or written; 1: no plan, different, or a file that breaks a limit."""

    help = "Plan, verify, export or place the chains in YAML files. See docs/chains/commands.md."
    requires_system_checks: list[str] = []

    def add_arguments(self, parser: CommandParser) -> None:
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
        place_arguments(actions.add_parser("place", help="place many chains on shared servers and instances"))

    def handle(self, *args: Any, **options: Any) -> None:
        """Do it, and turn what is wrong with a file into one line that names the place."""
        if options["action"] == "place":
            place_handle(self, options)
            return
        path: Path = options["file"]
        try:
            file = chain_file_read(file_bytes(path, FILE_MAX_CHARS))
        except ChainFileError as error:
            raise file_error(path, error) from error
        try:
            getattr(self, f"_{options['action']}")(file, options)
        except OptionError as error:
            raise CommandError(str(error)) from error
        except InvalidInputError as error:
            raise file_error(path, file.located(error)) from error

    def _plan(self, file: ChainFile, options: dict[str, Any]) -> None:
        plan = file_plan(file).as_json()
        self.stdout.write(
            json.dumps(plan, allow_nan=False) if options["json"] else "\n".join(plan_lines(plan))
        )
        if plan["kind"] == "infeasible":
            raise SystemExit(1)

    def _verify(self, file: ChainFile, options: dict[str, Any]) -> None:
        planned = file_plan(file)
        if not isinstance(planned.answer, Plan):
            raise OptionError("", f"there is no plan to verify: {planned.answer.witness}")
        packets = self._packets(planned, options)
        report = planned.verify(packets, options["seed"])
        data = {"chain": planned.chain.name, "seed": options["seed"], **report.as_json()}
        if options["json"]:
            self.stdout.write(json.dumps(data))
        else:
            words = "equal" if report.difference is None else f"DIFFERENT: {report.difference}"
            self.stdout.write(
                f"{planned.chain.name}: {report.packet_count} packets, {report.run_count} runs, seed "
                f"{options['seed']}: outputs and states {words}"
            )
            for name, what, count in report.met:
                self.stdout.write(f"{count:>8} {name}: {what}")
            if report.made_up:
                self.stdout.write(f"simulated from their action profiles: {', '.join(report.made_up)}")
        if report.difference is not None:
            raise SystemExit(1)

    def _packets(self, planned: FilePlan, options: dict[str, Any]) -> list[tuple[int, bytes]]:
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

    def _export(self, file: ChainFile, options: dict[str, Any]) -> None:
        if options["format"] == "openflow":
            text = self._rules(file, options["path"])
        else:
            text = chain_export(file.definition, options["format"])
        self.stdout.write(text, ending="")

    def _rules(self, file: ChainFile, path: int) -> str:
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

"""``nfvportal reassemble IN OUT``: stream reassembly on a capture file, without a portal."""

import io
import json
import sys
from argparse import ArgumentParser
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack
from itertools import chain, islice
from pathlib import Path
from typing import BinaryIO, Final, cast

from apps.chains.engine.packets.capture_file import PCAP_HEADER, ethernet_frame, pcap_record
from apps.chains.engine.packets.capture_records import Record, read_records
from apps.chains.engine.streams.counters import COUNTERS, PROBLEMS
from apps.chains.engine.streams.reassembler import Limits, Reassembler
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.captures import open_capture
from nfvportal.common.inputs.compression import DamagedStreamError

HELP: Final = "Rewrite each Multipath TCP connection in a capture as one plain TCP connection."
DONE, FAILED, PARTLY = 0, 1, 3
LIMITS: Final = Limits(
    connections=131_072, subflows=262_144, total_bytes=512 << 20, connection_bytes=128 << 20
)
_WARNINGS: Final = {
    **PROBLEMS,
    "truncated_packets": "Packets cut short by the snapshot length; use tcpdump -s 0",
}


def add_arguments(parser: ArgumentParser) -> None:
    """Declare the command's arguments."""
    parser.add_argument(
        "source", metavar="IN", help="pcap or pcapng, optionally compressed; - for standard input"
    )
    parser.add_argument("target", metavar="OUT", help="the pcap file to write; - for standard output")
    parser.add_argument("--json", action="store_true", help="print the counters as one JSON object")


def main(arguments: Sequence[str]) -> int:
    """Rewrite each Multipath TCP connection in a capture as one plain TCP connection."""
    parser = ArgumentParser(f"{Path(sys.argv[0]).name} reassemble", description=HELP)
    add_arguments(parser)
    given = parser.parse_args(arguments)
    return run(given.source, given.target, as_json=given.json)


def run(source: str, target: str, *, as_json: bool) -> int:
    """Convert a file and print its counters. Return ``PARTLY`` if it is damaged: all before the damage is written."""
    try:
        with ExitStack() as files:
            file = sys.stdin.buffer if source == "-" else files.enter_context(Path(source).open("rb"))
            if "-" not in (source, target) and Path(target).exists() and Path(target).samefile(source):
                raise InvalidInputError("", "is also the output; choose another name for that")
            records = read_records(io.BufferedReader(cast(io.RawIOBase, open_capture(file, 2**40))))
            packets = ((record, ethernet_frame(record)) for record in records)
            first = list(islice(packets, 1))  # so that unusable input does not overwrite the target
            out = sys.stdout.buffer if target == "-" else files.enter_context(Path(target).open("wb"))
            counters, damage = _convert(chain(first, packets), out)
    except OSError as error:
        sys.stderr.write(f"{error.filename or target}: {error.strerror}\n")
        return FAILED
    except (InvalidInputError, DamagedStreamError) as error:
        sys.stderr.write(f"{source}: {_reason(error)}\n")
        return FAILED
    names = ("packets", "truncated_packets", *COUNTERS)
    report = json.dumps({name: counters[name] for name in names}) if as_json else "\n".join(_lines(counters))
    (sys.stderr if target == "-" else sys.stdout).write(report + "\n")
    if damage:
        sys.stderr.write(f"{source}: {damage}; the packets before that were converted\n")
    return PARTLY if damage else DONE


def _convert(packets: Iterable[tuple[Record, bytes]], out: BinaryIO) -> tuple[Counter[str], str]:
    """Write the converted capture; return the counters, and why the input ended early if it did."""
    reassembler, at_us, damage = Reassembler(is_inline=False, limits=LIMITS), 0, ""
    out.write(PCAP_HEADER)
    try:
        for record, frame in packets:
            at_us = record.at_us
            outcome = reassembler.take(frame, at_us)
            reassembler.counters["packets"] += 1
            if record.cut_bytes and outcome.connection:
                reassembler.counters["truncated_packets"] += 1
            for shown in outcome.frames:
                out.write(pcap_record(at_us, shown, 0 if outcome.connection else record.cut_bytes))
    except (InvalidInputError, DamagedStreamError) as error:
        damage = _reason(error)
    out.writelines(pcap_record(at_us, shown) for shown in reassembler.finish())
    return reassembler.counters, damage


def _reason(error: Exception) -> str:
    return error.limit if isinstance(error, InvalidInputError) else str(error)


def _lines(counters: Counter[str]) -> Iterator[str]:
    yield f"{counters['packets']:>14,}  Packets read"
    for name, text in COUNTERS.items():
        if name not in PROBLEMS and (counters[name] or name == "connections"):
            yield f"{counters[name]:>14,}  {text}"
    if problems := [f"{counters[name]:>14,}  {text}" for name, text in _WARNINGS.items() if counters[name]]:
        yield "Not reassembled:"
        yield from problems

"""``manage.py associate FILE...``: connections of capture files. Without a framework: to load one takes longer."""

import json
import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from pathlib import Path
from typing import Final, Protocol

from apps.mptcp.formats.capture_files import answer_lines, associate_files
from apps.mptcp.formats.capture_options import DIRECTIONS, CaptureOptions
from nfvportal.common.errors import InvalidInputError

HELP: Final = "Associate the Multipath TCP subflows in capture files with their connections."
DONE, FAILED, PARTLY = 0, 1, 3


class Writer(Protocol):
    """Where text goes."""

    def write(self, text: str, /) -> object:
        """Take some text."""


def add_arguments(parser: ArgumentParser) -> None:
    """Declare the command's arguments."""
    parser.add_argument(
        "files", type=Path, nargs="+", metavar="FILE",
        help="pcap or pcapng, optionally compressed; one per observation point; - for standard input",
    )  # fmt: skip
    parser.add_argument(
        "--sample", type=float, default=1.0, metavar="P", help="sampling rate, above 0 and at most 1"
    )
    parser.add_argument("--seed", type=int, default=1, metavar="S", help="random seed for sampling")
    parser.add_argument(
        "--start-after", type=float, default=0.0, metavar="SEC", help="skip the first SEC seconds"
    )
    parser.add_argument("--direction", choices=DIRECTIONS[1:], default="", help="analyse one direction only")
    parser.add_argument("--without-tokens", action="store_true", help="ignore keys and tokens")
    parser.add_argument("--width32", action="store_true", help="truncate data sequence numbers to 32 bits")
    parser.add_argument("--json", action="store_true", help="print one JSON object")


def run(given: Namespace, out: Writer, complaints: Writer) -> int:
    """Read, associate, print; what is wrong with a file goes to ``complaints``.

    Returns:
        0: all was read; 1: nothing could be, or an option breaks a limit; 3: a file was not read whole.
    """
    try:
        options = CaptureOptions(
            sample=given.sample, seed=given.seed, start_after_s=given.start_after, direction=given.direction,
            without_tokens=given.without_tokens, width32=given.width32,
        )  # fmt: skip
        answer = associate_files(given.files, options)
    except InvalidInputError as error:
        option = f"--{error.field.removesuffix('_s').replace('_', '-')} "
        complaints.write(f"{'' if error.field == 'file' else option}{error.limit}\n")
        return FAILED
    for file in answer.files:
        if file.trouble:
            complaints.write(f"{file.path} {file.trouble}\n")
    if not any(file.is_usable for file in answer.files):
        return FAILED
    if given.json:
        out.write(json.dumps(answer.as_json(), allow_nan=False) + "\n")
    else:
        out.write("\n".join(answer_lines(answer)) + "\n")
    return DONE if all(file.is_whole for file in answer.files) else PARTLY


def main(arguments: Sequence[str]) -> int:
    """Run the command with the arguments behind its name."""
    parser = ArgumentParser(f"{Path(sys.argv[0]).name} associate", description=HELP)
    add_arguments(parser)
    return run(parser.parse_args(arguments), sys.stdout, sys.stderr)

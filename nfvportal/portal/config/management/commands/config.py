"""``nfvportal config export | diff | apply | schema``."""

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from django.core.management.base import BaseCommand, CommandError

from nfvportal.common.inputs.documents import DOCUMENT_MAX_BYTES, write_document
from nfvportal.common.inputs.values import split_list
from nfvportal.portal.config.bundle import bundle_read, files_in
from nfvportal.portal.config.render import FORMATS, document_text
from nfvportal.portal.config.schema import config_schema
from nfvportal.portal.config.services import config_apply, config_export
from nfvportal.portal.config.terminal import (
    EXIT_DIFFERENCES,
    command_actor,
    command_errors,
    outcome_report,
    status_line,
)


class Command(BaseCommand):
    """Works on the database directly, so the portal may keep running."""

    help = (
        "Export, compare and apply the configuration as YAML or JSON files. "
        "The exit status is 0 on success, 1 on an error, and 2 for wrong arguments."
    )
    requires_system_checks = ()

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        """Declare the subcommands."""
        verbs = parser.add_subparsers(dest="verb", required=True)
        export = verbs.add_parser(
            "export", help="print the configuration, with references in place of secrets"
        )
        export.add_argument(
            "--format", choices=FORMATS, help="the default is yaml, or json for an output file *.json"
        )
        export.add_argument(
            "--section", action="append", default=[], help="export only this section; repeatable"
        )
        export.add_argument("-o", "--output", type=Path, metavar="FILE", help="write to this file")
        diff = verbs.add_parser("diff", help="validate files and show what applying them would change")
        apply = verbs.add_parser("apply", help="make all changes that the files describe, or none")
        for each in (diff, apply):
            each.add_argument(
                "paths", nargs="+", metavar="PATH", help="a file, a directory, or - for standard input"
            )
            each.add_argument(
                "--prune",
                action="store_true",
                help="delete objects that the files omit, in the sections that they have",
            )
            each.add_argument(
                "--force", action="store_true", help="allow --prune to delete most of a large section"
            )
            each.add_argument("--json", action="store_true", help="print the result as JSON")
        diff.add_argument(
            "--exit-code",
            action="store_true",
            help=f"exit with status {EXIT_DIFFERENCES} if there are differences",
        )
        apply.add_argument(
            "--digest", default="", help="fail unless the changes are those of the diff with this digest"
        )
        verbs.add_parser("schema", help="print the JSON Schema of the files")

    def handle(self, *args: Any, **options: Any) -> None:
        """Run a subcommand."""
        with command_errors():
            if options["verb"] == "schema":
                self.stdout.write(write_document(config_schema(), "json"), ending="")
            elif options["verb"] == "export":
                self._export(options["section"], options["format"], options["output"])
            else:
                self._apply(options)

    def _export(self, sections: Sequence[str], syntax: str | None, output: Path | None) -> None:
        syntax = syntax or ("json" if output and output.suffix.lower() == ".json" else "yaml")
        text = document_text(config_export(split_list(",".join(sections))), syntax)
        if output is None:
            self.stdout.write(text, ending="")
            return
        try:
            output.write_text(text, encoding="utf-8")
        except OSError as error:
            raise CommandError(f"{output}: cannot be written: {error.strerror}") from error

    def _apply(self, options: dict[str, Any]) -> None:
        is_diff = options["verb"] == "diff"
        bundle = bundle_read(_files(options["paths"]), reads_host=True)
        with status_line(self.stderr) as show:
            outcome = config_apply(
                bundle,
                actor=command_actor(),
                prune=options["prune"],
                force=options["force"],
                source=", ".join(options["paths"]),
                digest=options.get("digest", ""),
                progress=lambda done, total: show(f"{done} of {total} objects"),
                is_dry_run=is_diff,
            )
        text = (
            write_document(outcome.data(), "json")
            if options["json"]
            else outcome_report(outcome, is_diff=is_diff)
        )
        self.stdout.write(text, ending="")
        if outcome.changes and options.get("exit_code"):
            sys.exit(EXIT_DIFFERENCES)


def _files(paths: Sequence[str]) -> list[tuple[str, bytes]]:
    """Return each file once, even if it is named twice or is within a named directory."""
    files: dict[Path | None, tuple[str, bytes]] = {}
    for path in dict.fromkeys(paths):
        if path == "-":
            files[None] = ("stdin", sys.stdin.buffer.read(DOCUMENT_MAX_BYTES + 1))
        else:
            files |= {Path(name).resolve(): (name, content) for name, content in files_in(Path(path))}
    return list(files.values())

"""``manage.py bench SUITE... [--only PART] [--json]``: run benchmark suites, print a table or JSON."""

import argparse
import json
import sys
from typing import Any

from django.conf import settings
from django.core.management.base import BaseCommand, CommandError

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.layout import IS_CHECKOUT
from nfvportal.server.bench.results import result_write
from nfvportal.server.bench.rows import BenchOptions, format_table
from nfvportal.server.bench.suites import NEEDS_CHECKOUT, SUITES, suite_run


class Command(BaseCommand):
    """Exit code 0 when every figure with a goal meets it, 1 otherwise."""

    help = "Run benchmark suites and compare each result with its goal. Needs a git checkout."
    requires_system_checks: list[str] = []

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        """Declare the command's arguments."""
        parser.add_argument(
            "suites", nargs="+", metavar="SUITE", help=f"suites to run: {', '.join(SUITES)}, or all"
        )
        parser.add_argument(
            "--only",
            metavar="PART",
            help="run one part of the suite; an unknown name lists the parts",
        )
        parser.add_argument("--json", action="store_true", help="print one line of JSON per suite")
        parser.add_argument(
            "--quick", action="store_true", help="use short runs, which test the suite but are less accurate"
        )
        parser.add_argument("--seed", type=int, default=1, help="random seed")
        parser.add_argument(
            "--repetitions", type=int, default=None, help="repetitions per case (default: set by the suite)"
        )

    def handle(self, *args: Any, **options: Any) -> None:
        """Run the suites one after the other."""
        if not IS_CHECKOUT:
            raise CommandError(NEEDS_CHECKOUT.format("bench"))
        names = list(SUITES) if options["suites"] == ["all"] else options["suites"]
        bench = BenchOptions(quick=options["quick"], seed=options["seed"], repetitions=options["repetitions"])
        all_met = True
        for name in names:
            try:
                outcome = suite_run(name, bench, options["only"])
            except InvalidInputError as error:
                raise CommandError(str(error)) from error
            all_met &= all(row.ok is not False for row in outcome["rows"])
            result = {**outcome, "rows": [row.as_json() for row in outcome["rows"]]}
            result_write(settings.PATHS.state, result, is_part=options["only"] is not None)
            if options["json"]:
                self.stdout.write(json.dumps(result))
            else:
                machine = ", ".join(f"{key} {value}" for key, value in outcome["machine"].items())
                self.stdout.write(f"{outcome['title']} ({name}; {machine}; seed {bench.seed})")
                self.stdout.write(format_table(outcome["rows"]) + "\n")
        if not all_met:
            sys.exit(1)

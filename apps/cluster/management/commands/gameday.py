"""``manage.py gameday [NAME ...]``: break the lab's cluster on purpose and compare prediction, finding and truth."""

import json
from typing import Any

from django.core.management.base import BaseCommand, CommandError, CommandParser

from apps.cluster.formats.gameday import gamedays
from apps.cluster.models import Cluster
from apps.cluster.services.gamedays import gameday_run
from nfvportal.common.errors import InvalidInputError
from nfvportal.lab.client import LabRefused, LabUnavailable


class Command(BaseCommand):
    """Exit code 0: everything was found and repaired; 1: something was not, or the game day could not be held.

    With ``--json`` the reports alone tell of what was not found or repaired.
    """

    help = "Run game days (fault-injection scenarios) on the lab's cluster. Requires --topology control."

    def add_arguments(self, parser: CommandParser) -> None:
        """Declare the command's arguments."""
        parser.add_argument(
            "names", nargs="*", metavar="NAME", help=f"scenarios to run; default: {', '.join(gamedays())}"
        )
        parser.add_argument("--cluster", default="control", help="name of the cluster in the portal")
        parser.add_argument("--json", action="store_true", help="print the reports as JSON")

    def handle(self, *args: Any, **options: Any) -> None:
        """Hold them one after the other."""
        cluster = Cluster.objects.filter(name=options["cluster"]).first()
        unknown = set(options["names"]) - gamedays().keys()
        if cluster is None or unknown:
            names = ", ".join(sorted(unknown))
            raise CommandError(
                f"unknown game day: {names}" if unknown else f"unknown cluster: {options['cluster']}"
            )
        reports = []
        for name in options["names"] or gamedays():
            try:
                report = gameday_run(cluster_id=cluster.pk, gameday=gamedays()[name], note=lambda *_: None)
            except (InvalidInputError, LabUnavailable, LabRefused) as error:
                raise CommandError(f"{name}: {error}") from error
            reports.append(report)
            if not options["json"]:
                self.stdout.write(_line(report))
        if options["json"]:
            self.stdout.write(json.dumps(reports, indent=1))
        elif any(
            (report["expected"] and report["found_after_s"] is None)
            or (report["repair"] and report["repaired_after_s"] is None)
            for report in reports
        ):
            raise SystemExit(1)


def _line(report: dict[str, Any]) -> str:
    found = f"after {report['found_after_s']} s" if report["found_after_s"] is not None else "NOT FOUND"
    if report["expected"] is None:
        found = f"seen: {', '.join(kind for _, kind in report['seen']) or 'nothing'}"
    if report["repair"]:
        took_s = report["repaired_after_s"]
        found += f"; {report['repair']}: " + (
            "DID NOT HELP" if took_s is None else f"service restored after {took_s} s"
        )
    return (
        f"{report['gameday']}: {report['title']}\n  expected {report['expected'] or 'nothing'}, "
        f"predicted {report['predicted'] or 'nothing'}; {found}; "
        f"healthy {report['well_after_s']} s after clearing the faults\n"
        f"  {report['message']}"
    )

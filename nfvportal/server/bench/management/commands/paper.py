"""``manage.py paper``: the last benchmark results, compared with papers and other systems."""

from pkgutil import resolve_name
from typing import Any

from django.conf import settings
from django.core.management.base import BaseCommand, CommandError

from nfvportal.common.layout import COMMAND, IS_CHECKOUT
from nfvportal.server.bench.results import result_read
from nfvportal.server.bench.suites import NEEDS_CHECKOUT


class Command(BaseCommand):
    """Prints one block per claim; a claim that was never measured here says so."""

    help = "Compare the last benchmark results with papers and other systems. Needs a git checkout."
    requires_system_checks: list[str] = []

    def handle(self, *args: Any, **options: Any) -> None:
        """Print the table of claims."""
        if not IS_CHECKOUT:
            raise CommandError(NEEDS_CHECKOUT.format("paper"))
        for claim in resolve_name("tests.benchmarks.claims:CLAIMS"):
            result = result_read(settings.PATHS.state, claim.suite)
            rows = {row["figure"]: row for row in result["rows"]} if result else {}
            row = rows.get(claim.figure)
            measured = f"no result yet; run `{COMMAND} bench {claim.suite}`"
            if row is not None and row["value"] is not None:
                run = "quick run" if result and result["quick"] else "full run"
                measured = f"{row['value']:.4g} {row['unit']} (n={row['n']}, {run})"
            self.stdout.write(claim.claim)
            self.stdout.write(f"  Paper     {claim.paper or 'not available'}")
            self.stdout.write(f"  Peer      {claim.peer or 'none known'}")
            self.stdout.write(f"  Measured  {measured}\n")

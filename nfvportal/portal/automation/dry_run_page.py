"""The result of a dry run, as the rule editor shows it."""

import json
from typing import Final

from django.template.loader import render_to_string
from django.utils.html import format_html_join
from drf_spectacular.utils import extend_schema
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from nfvportal.portal.automation.api.views import draft_dry_run
from nfvportal.portal.automation.dry_run import Prediction
from nfvportal.portal.automation.models import Outcome
from nfvportal.portal.automation.secrets import shown_arguments
from nfvportal.portal.web.pages.listing import Column
from nfvportal.portal.web.pages.tables import Badge, Table
from nfvportal.portal.web.rest.permissions import ReadsByPost

BADGES: Final[dict[str, Badge]] = {
    Outcome.SUCCEEDED: Badge("ok", "would run"),
    Outcome.FAILED: Badge("failed", "would fail"),
    Outcome.COUNTED: Badge("idle", "counted"),
    Outcome.COOLDOWN: Badge("idle", "cooldown"),
    Outcome.RATE_LIMITED: Badge("warning", "rate limited"),
    Outcome.LOOP: Badge("warning", "loop"),
}


def _details(row: Prediction) -> list[str]:
    given = (
        (name, value if isinstance(value, str) else json.dumps(value, ensure_ascii=False))
        for name, value in shown_arguments(row.input or {}).items()
        if value not in (None, "", [])
    )
    return [row.match.detail, format_html_join("", '<div><span class="soft">{}</span> {}</div>', given)]


COLUMNS: Final = (
    Column("Time", cell=lambda row: row.match.received_at),
    Column("Event", cell=lambda row: row.match.event_message),
    Column("Outcome", cell=lambda row: BADGES[row.match.outcome]),
    Column("Details", cell=_details),
)


@extend_schema(exclude=True)
class DryRunPart(APIView):
    """Takes the body of the REST call, and reports the same errors, which the editor shows at their fields."""

    permission_classes = (ReadsByPost,)

    def post(self, request: Request) -> Response:
        """Return the result as HTML."""
        result = draft_dry_run(request)
        context = {
            "result": result,
            "match_count": sum(result.outcomes.values()),
            "counts": [
                (badge, result.outcomes[name]) for name, badge in BADGES.items() if name in result.outcomes
            ],
            "table": Table("predictions", "Dry run result", COLUMNS, result.matches),
        }
        return Response({"html": render_to_string("automation/dry_run.html", context)})

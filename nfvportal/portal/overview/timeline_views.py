"""The timeline of a site over REST, and its recent findings for the site's page."""

from typing import Final

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.overview.site_page import visible_site
from nfvportal.portal.overview.timeline import site_timeline
from nfvportal.portal.overview.timeline_parts import addresses_of, findings_compute
from nfvportal.portal.web.pages.time_range import DEFAULT, PARAMETERS, PRESETS, period_of
from nfvportal.portal.web.rest.strict import check_filters

_TIME: Final = "Unix time, or ISO 8601 in UTC"


@role_required(Role.VIEWER, by_site=True)
def findings(request: HttpRequest, pk: int) -> HttpResponse:
    """Return the recent findings for a site's summary, which does not wait for them."""
    site = visible_site(request.user, pk)
    context = {"site": site, "recent": findings_compute(site, request.user)}
    return render(request, "overview/parts/recent_findings.html", context)


class TimelineView(APIView):
    """The timeline of a site."""

    by_site = ("get",)

    @extend_schema(
        responses=OpenApiTypes.OBJECT,
        parameters=[
            OpenApiParameter(
                "range", enum=list(PRESETS), description=f"the length without `since`; {DEFAULT} by default"
            ),
            OpenApiParameter("since", description=_TIME),
            OpenApiParameter("until", description=f"{_TIME}; now by default"),
            OpenApiParameter("address", many=True, description="of the host that the question is about"),
        ],
    )
    def get(self, request: Request, pk: int) -> Response:
        """Return the tracks, marks and findings of a time range. A series has a value or null for each of `times`."""
        check_filters(request, (*PARAMETERS, "address"), paged=False)
        query, site = request.query_params, visible_site(request.user, pk)
        return Response(
            site_timeline(
                site, request.user, period_of(query), addresses_of(query.getlist("address"))
            ).as_json()
        )

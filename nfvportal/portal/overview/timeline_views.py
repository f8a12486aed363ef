"""The timeline of a site, as a page and over REST."""

from collections.abc import Iterable
from ipaddress import ip_address
from typing import Any, Final

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import AnyUser, Role, role_required, within_sites
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.overview.timeline import site_timeline
from nfvportal.portal.web.pages.time_range import DEFAULT, PARAMETERS, PRESETS, period_of
from nfvportal.portal.web.rest.strict import check_filters

MAX_ADDRESSES: Final = 16
_TIME: Final = "Unix time, or ISO 8601 in UTC"


def _site(user: AnyUser, pk: int) -> Site:
    return get_object_or_404(within_sites(Site.objects.all(), user, "pk"), pk=pk)


def _addresses(texts: Iterable[str]) -> list[str]:
    try:
        return [str(ip_address(text.partition("%")[0])) for text in texts if text][:MAX_ADDRESSES]
    except ValueError as error:
        raise InvalidInputError("address", "must be an IP address") from error


@role_required(Role.VIEWER, by_site=True)
def timeline(request: HttpRequest, pk: int) -> HttpResponse:
    """Show the findings, charts and events of a time range."""
    site = _site(request.user, pk)
    context: dict[str, Any] = {
        "site": site,
        "preset": "" if request.GET.get("since") else request.GET.get("range", DEFAULT),
    }
    try:
        context["addresses"] = _addresses(request.GET.getlist("address"))
        shown = site_timeline(site, request.user, period_of(request.GET), context["addresses"])
    except InvalidInputError as error:
        return render(request, "overview/timeline.html", context | {"error": error}, status=400)
    context |= {"timeline": shown, "period": shown.period, "data": shown.as_json()}
    return render(request, "overview/timeline.html", context)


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
        query, site = request.query_params, _site(request.user, pk)
        return Response(
            site_timeline(
                site, request.user, period_of(query), _addresses(query.getlist("address"))
            ).as_json()
        )

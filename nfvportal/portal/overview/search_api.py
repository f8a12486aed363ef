"""The search over REST."""

from dataclasses import asdict

from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from nfvportal.portal.overview.search import search_all
from nfvportal.portal.web.pages.listing import MAX_FIND_CHARS
from nfvportal.portal.web.rest.strict import check_filters, text_filter


class SearchView(APIView):
    """The search across all objects."""

    by_site = ("get",)

    @extend_schema(
        responses=OpenApiTypes.OBJECT,
        parameters=[
            OpenApiParameter("q", required=True, description="a name, an address or a part of one"),
            OpenApiParameter("in", description="the title of one category, for up to 100 hits"),
        ],
    )
    def get(self, request: Request) -> Response:
        """Return the categories that have hits. Each hit has a title, the path of its page, and details."""
        check_filters(request, ("q", "in"), paged=False)
        text = text_filter(request, "q", MAX_FIND_CHARS).strip()
        categories = search_all(request.user, text, text_filter(request, "in")) if text else []
        return Response({"categories": list(map(asdict, categories))})

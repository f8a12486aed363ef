"""REST view of a slice's measurements."""

from dataclasses import asdict

from django.shortcuts import get_object_or_404
from drf_spectacular.utils import extend_schema
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from apps.slices.selectors import slice_list, slice_months, slice_status


class AssuranceView(APIView):
    """Objectives against measurements."""

    @extend_schema(responses=dict)
    def get(self, request: Request, pk: int) -> Response:
        """Return the verdict, the current reading and the monthly report."""
        row = get_object_or_404(slice_list(), pk=pk)
        reading = asdict(slice_status(row).reading)
        return Response({"verdict": reading.pop("verdict"), "reading": reading, "months": slice_months(row)})

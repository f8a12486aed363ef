"""REST of what sampling costs: theory beside what was measured on stored captures."""

from django.contrib.auth.models import User
from django.shortcuts import get_object_or_404
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiResponse, extend_schema
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from apps.mptcp import selectors
from apps.mptcp.charts import accuracy_data
from apps.mptcp.services.accuracy_start import accuracy_start
from nfvportal.portal.jobs.api.serializers import JobSerializer
from nfvportal.portal.web.rest.strict import check_filters
from nfvportal.portal.web.rest.views import accepted


class AccuracyView(APIView):
    """The effect of the sampling rate on accuracy."""

    @extend_schema(responses=OpenApiTypes.OBJECT)
    def get(self, request: Request) -> Response:
        """Return expected and measured accuracy by sampling rate, as Plotly figures and rows."""
        check_filters(request, (), paged=False)
        return Response(accuracy_data(selectors.measured_captures()))


class CaptureAccuracyView(APIView):
    """Accuracy measurement on one capture."""

    @extend_schema(request=None, responses={202: OpenApiResponse(JobSerializer)})
    def post(self, request: Request, pk: int) -> Response:
        """Start a job that analyses the capture at 10 %, 1 %, 0.5 % and 0.1 %, with 64-bit and 32-bit DSNs."""
        check_filters(request, (), paged=False)
        assert isinstance(request.user, User)
        job = accuracy_start(row=get_object_or_404(selectors.capture_list(), pk=pk), user=request.user)
        return accepted(job.id, JobSerializer(job).data)

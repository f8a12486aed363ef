"""REST of collectors: whose samples of packets (sFlow, IPFIX) a device takes, and what came."""

from django.contrib.auth.models import User
from django.shortcuts import get_object_or_404
from drf_spectacular.utils import extend_schema
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from apps.mptcp.api.sensor_serializers import CollectorChangeSerializer, CollectorSerializer
from apps.mptcp.selectors import collector_list
from apps.mptcp.services.collectors import collector_set, collector_stop
from apps.mptcp.specs import COLLECTOR_ROLE
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.rest.strict import check_filters


class CollectorsView(APIView):
    """Devices with the role `mptcp.collector`."""

    @extend_schema(responses=CollectorSerializer(many=True))
    def get(self, request: Request) -> Response:
        """List collectors with their exporters, counters and drops by cause."""
        check_filters(request, (), paged=False)
        return Response(collector_list())


class CollectorView(APIView):
    """One collector."""

    @extend_schema(request=CollectorChangeSerializer, responses=CollectorSerializer(many=True))
    def put(self, request: Request, device: str) -> Response:
        """Configure or disable a collector. Returns all collectors."""
        check_filters(request, (), paged=False)
        row = get_object_or_404(
            Device.objects.select_related("site"), name=device, roles__contains=[COLLECTOR_ROLE]
        )
        serializer = CollectorChangeSerializer(data=request.data)
        serializer.is_valid(raise_exception=True)
        fields = serializer.validated_data
        assert isinstance(request.user, User)
        if fields["exporters"]:
            collector_set(device=row, user=request.user, **fields)
        else:
            collector_stop(device=row, user=request.user)
        return Response(collector_list())

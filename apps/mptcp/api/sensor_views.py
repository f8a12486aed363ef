"""REST of sensors: which interface of which device is sampled, and how much of it."""

from django.shortcuts import get_object_or_404
from drf_spectacular.utils import extend_schema
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from apps.mptcp.api.sensor_serializers import SensorChangeSerializer, SensorSerializer
from apps.mptcp.selectors import sensor_list
from apps.mptcp.services.sensors import sensor_change
from apps.mptcp.specs import SENSOR_ROLE
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.rest.strict import check_filters


class SensorsView(APIView):
    """Devices with the role `mptcp.sensor`."""

    @extend_schema(responses=SensorSerializer(many=True))
    def get(self, request: Request) -> Response:
        """List sensors with their configuration and counters."""
        check_filters(request, (), paged=False)
        return Response(sensor_list())


class SensorView(APIView):
    """One sensor."""

    @extend_schema(request=SensorChangeSerializer, responses=SensorSerializer(many=True))
    def put(self, request: Request, device: str) -> Response:
        """Configure or disable a sensor. Returns all sensors."""
        check_filters(request, (), paged=False)
        row = get_object_or_404(
            Device.objects.select_related("site"), name=device, roles__contains=[SENSOR_ROLE]
        )
        serializer = SensorChangeSerializer(data=request.data)
        serializer.is_valid(raise_exception=True)
        sensor_change(device=row, **serializer.validated_data, actor=request.user)
        return Response(sensor_list())

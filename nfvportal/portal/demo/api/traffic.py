"""REST of the demo's traffic."""

from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request
from rest_framework.response import Response

from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.demo.api.serializers import MAX_DURATION_S
from nfvportal.portal.demo.api.views import LabView
from nfvportal.portal.demo.demo import traffic_request, traffic_states
from nfvportal.portal.web.rest.strict import FiniteFloatField, StrictSerializer


class TrafficRequestSerializer(StrictSerializer):
    """A request for heavy traffic."""

    duration_s = FiniteFloatField(
        min_value=0, max_value=MAX_DURATION_S, help_text="replaces any earlier request; 0 ends it"
    )


class TrafficSenderSerializer(StrictSerializer):
    """The senders with one agent role."""

    role = serializers.CharField()
    is_heavy = serializers.BooleanField(help_text="true at full rate, false at the idle rate")
    requested_until = serializers.DateTimeField(allow_null=True)


class TrafficSerializer(StrictSerializer):
    """The lab's traffic."""

    senders = TrafficSenderSerializer(many=True)


class TrafficView(LabView):
    """The lab's traffic. In the topology `demo` it is heavy only while it is watched or requested."""

    @extend_schema(operation_id="lab_traffic", responses=TrafficSerializer)
    def get(self, request: Request) -> Response:
        """Return which senders run at full rate."""
        return Response(TrafficSerializer({"senders": traffic_states()}).data)

    @extend_schema(
        operation_id="lab_traffic_request", request=TrafficRequestSerializer, responses=TrafficSerializer
    )
    def post(self, request: Request) -> Response:
        """Run all senders at full rate for `duration_s` seconds."""
        serializer = TrafficRequestSerializer(data=request.data)
        serializer.is_valid(raise_exception=True)
        traffic_request(duration_s=serializer.validated_data["duration_s"])
        audit_record(
            actor=request.user, action="lab.traffic_request", subject="lab", before=None,
            after=serializer.validated_data, request=request,
        )  # fmt: skip
        return self.get(request)

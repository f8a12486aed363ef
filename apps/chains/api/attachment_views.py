"""REST of attachment points, and of rolling a chain out to many of them."""

from typing import Any

from django.contrib.auth.models import User
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.viewsets import GenericViewSet

from apps.chains.api.plan_views import JOB_ANSWER
from apps.chains.models import AttachmentPoint
from apps.chains.services import rollouts
from apps.chains.services.attachments import EDITABLE
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.jobs import stages
from nfvportal.portal.jobs.api.serializers import JobSerializer
from nfvportal.portal.web.rest.permissions import ViewerReadsAdminWrites
from nfvportal.portal.web.rest.strict import StrictModelSerializer, StrictSerializer
from nfvportal.portal.web.rest.views import EditViewSet, accepted


def _texts(name: str) -> serializers.ListField:
    help_text = getattr(AttachmentPoint, name).field.help_text
    return serializers.ListField(child=serializers.CharField(), required=False, help_text=help_text)


class AttachmentPointSerializer(StrictModelSerializer):
    """The interfaces at which a device with the role `chains.classifier` takes traffic."""

    device = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())
    server_prefixes = _texts("server_prefixes")
    skipped_networks = _texts("skipped_networks")
    other_interfaces = _texts("other_interfaces")
    variables = serializers.DictField(
        child=serializers.CharField(),
        required=False,
        help_text="This site's values, such as its LAN prefix, for rollouts.",
    )

    class Meta:
        model = AttachmentPoint
        fields = ("id", "device", *EDITABLE)


class AttachmentPointViewSet(EditViewSet):
    """Attachment points. A classifier without one is transparent between `ingress` and `egress`."""

    serializer_class = AttachmentPointSerializer
    permission_classes = (ViewerReadsAdminWrites,)


class RolloutSerializer(StrictSerializer):
    """Where and how fast to roll a chain out."""

    devices = serializers.ListField(
        child=serializers.CharField(max_length=64),
        min_length=1,
        max_length=10_000,
        help_text="names of attachment points, in order; `*` matches any text",
    )
    stage_size = serializers.IntegerField(
        min_value=1,
        max_value=stages.STAGE_SIZE_MAX,
        default=stages.STAGE_SIZE,
        help_text="sites per stage; the first stage is always one site",
    )
    pause_s = serializers.IntegerField(
        min_value=0,
        max_value=stages.PAUSE_MAX_S,
        default=rollouts.PAUSE_S,
        help_text="how long to watch each stage for lost traffic",
    )


class ChainRollout(GenericViewSet[Any]):
    """Mixed into the view of chains."""

    @extend_schema(request=RolloutSerializer, responses=JOB_ANSWER)
    @action(detail=True, methods=["post"])
    def rollout(self, request: Request, name: str) -> Response:
        """Start a job that deploys the latest version at many attachment points, and stops at the first failure."""
        chain, asked = self.get_object(), RolloutSerializer(data=request.data)
        asked.is_valid(raise_exception=True)
        assert isinstance(request.user, User)
        job = rollouts.rollout_begin(chain=chain, user=request.user, **asked.validated_data)
        return accepted(job.id, JobSerializer(job).data)

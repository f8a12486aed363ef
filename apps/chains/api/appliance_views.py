"""REST of appliances."""

from rest_framework import serializers

from apps.chains.models import Appliance
from apps.chains.services.appliances import EDITABLE
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.rest.permissions import ViewerReadsAdminWrites
from nfvportal.portal.web.rest.strict import StrictModelSerializer
from nfvportal.portal.web.rest.views import EditViewSet


class ApplianceSerializer(StrictModelSerializer):
    """One instance of an NF that runs outside the agent, by a chain server's interfaces to it."""

    device = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())

    class Meta:
        model = Appliance
        fields = ("id", *EDITABLE)


class ApplianceViewSet(EditViewSet):
    """Appliances. A change reaches the server when its chain is next applied."""

    serializer_class = ApplianceSerializer
    permission_classes = (ViewerReadsAdminWrites,)

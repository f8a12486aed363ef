"""REST of appliances."""

from collections.abc import Mapping
from typing import Any

from django.db.models import QuerySet
from rest_framework import serializers

from apps.chains.models import Appliance
from apps.chains.services.appliances import EDITABLE, appliance_delete, appliance_save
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

    def get_queryset(self) -> QuerySet[Appliance]:
        """Return all instances."""
        return Appliance.objects.select_related("device")

    def save_fields(self, entity: Appliance, fields: Mapping[str, Any]) -> Appliance:
        """Save through the service."""
        return appliance_save(row=entity, fields=fields, actor=self.request.user)

    def delete_entity(self, entity: Appliance) -> None:
        """Delete through the service."""
        appliance_delete(row=entity, actor=self.request.user)

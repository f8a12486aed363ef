"""``/api/v1/diskwatch/disks/``. Viewers read and operators write, as everywhere in the API."""

from collections.abc import Mapping
from typing import Any

from rest_framework import serializers
from rest_framework.routers import SimpleRouter

from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.rest.strict import StrictModelSerializer
from nfvportal.portal.web.rest.views import EditViewSet
from nfvportal_diskwatch.models import Disk
from nfvportal_diskwatch.services import disk_delete, disk_save


class DiskSerializer(StrictModelSerializer):
    """A watched disk."""

    device = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())

    class Meta:
        model = Disk
        fields = ("id", "device", "path", "limit_percent", "used_percent")


class DiskViewSet(EditViewSet):
    """Watched disks."""

    queryset = Disk.objects.select_related("device")
    serializer_class = DiskSerializer

    def save_fields(self, entity: Disk, fields: Mapping[str, Any]) -> Disk:
        """Save validated fields."""
        return disk_save(entity, fields, self.request.user)

    def delete_entity(self, entity: Disk) -> None:
        """Delete a disk."""
        disk_delete(entity, self.request.user)


router = SimpleRouter()
router.register("disks", DiskViewSet, basename="diskwatch-disk")
urlpatterns = router.urls
